//go:build hosts

package hosts

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// slowdown is how many times too slowly the clocks of Kubernetes nodes and of meshes with an arm64 host run. At real speed
// periodic work keeps such a guest busy, and timeouts expire.
const slowdown = 4

// armCounterHz is the real frequency of an arm64 guest's counter.
const armCounterHz = 62_500_000

// slowClock makes a guest's kernel take its counter to be faster than it is.
type slowClock struct {
	since  time.Time // when it showed the real time
	tscKHz int       // the real frequency of an amd64 guest's counter
}

// cpuKHz is about the frequency of this machine's time stamp counter, which the guests read as their own.
func cpuKHz(t *testing.T) int {
	t.Helper()
	text, err := os.ReadFile("/proc/cpuinfo")
	require.NoError(t, err)
	found := regexp.MustCompile(`cpu MHz\s*: (\d+)`).FindSubmatch(text)
	require.NotNil(t, found, "/proc/cpuinfo has no frequency")
	mhz, err := strconv.Atoi(string(found[1]))
	require.NoError(t, err)
	return mhz * 1000
}

// kernelArguments slow an amd64 guest's clock.
func (c slowClock) kernelArguments() []string {
	return []string{"nowatchdog", "no_timer_check", "tsc=reliable", fmt.Sprint("tsc_early_khz=", slowdown*c.tscKHz)}
}

// rtc returns QEMU's options that let a guest boot at the time that its peer has.
func (c slowClock) rtc() []string {
	return []string{"-rtc", "base=" + c.since.Add(time.Since(c.since)/slowdown).UTC().Format("2006-01-02T15:04:05")}
}

// withDeviceTree extends the command of an arm64 guest, whose kernel prefers the device tree's frequency to the CPU's.
func withDeviceTree(ctx context.Context, command []string, file string) ([]string, error) {
	if err := run(ctx, command[0], slices.Concat(command[1:], []string{"-machine", "dumpdtb=" + file})...); err != nil {
		return nil, err
	}
	err := run(ctx, "fdtput", "--type", "u", file, "/timer", "clock-frequency", fmt.Sprint(slowdown*armCounterHz))
	return append(command, "-global", fmt.Sprint("arm-cpu.cntfrq=", armCounterHz), "-dtb", file), err
}
