package criu

import (
	"golang.org/x/sys/unix"
)

// pollMillis is how often a blocking wait checks its context, in milliseconds.
const pollMillis = 20

// readable reports whether a descriptor has input or an error. A signal makes poll(2) fail only if it has neither.
func readable(fd int) bool {
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	return n > 0
}
