package fence

import (
	"time"

	"golang.org/x/sys/unix"
)

// Instant is a moment on two clocks. Boot time keeps running while the host is suspended, and can't be set. Wall time
// also reveals that a virtual machine was paused, once it has been corrected.
type Instant struct {
	Boot time.Duration `json:"boot"` // CLOCK_BOOTTIME, in nanoseconds
	Wall int64         `json:"wall"` // nanoseconds since 1970
}

// Now reads both clocks.
func Now() Instant {
	return Instant{Boot: time.Duration(read(unix.CLOCK_BOOTTIME)), Wall: read(unix.CLOCK_REALTIME)}
}

func read(clock int32) int64 {
	var t unix.Timespec
	_ = unix.ClockGettime(clock, &t) // every kernel since 2.6.39 has both clocks
	return t.Nano()
}

// Left returns the time from now to then, by whichever clock gives less. It is zero or negative once the moment has
// passed.
func (then Instant) Left(now Instant) time.Duration {
	return min(then.Boot-now.Boot, time.Duration(then.Wall-now.Wall))
}

// valid reports whether a lease that expires then is still valid.
func (then Instant) valid(now Instant) bool { return then.Left(now) > 0 }
