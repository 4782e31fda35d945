//go:build root

package vmflags

import (
	"fmt"
	"math"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// TestMain also acts as a stopped process with many kinds of mappings, more than the kernel lists at once.
func TestMain(m *testing.M) {
	if os.Getenv("VMFLAGS_SAMPLES") == "" {
		os.Exit(m.Run())
	}
	advice := []int{0, unix.MADV_RANDOM, unix.MADV_DONTFORK, unix.MADV_DONTDUMP, unix.MADV_WIPEONFORK, unix.MADV_NOHUGEPAGE, guardInstall}
	flags := []int{private, unix.MAP_SHARED, private | unix.MAP_NORESERVE, private | unix.MAP_LOCKED, droppable}
	for i := range 5000 {
		if page, err := unix.Mmap(-1, 0, 4096, i%4, flags[i%len(flags)]|unix.MAP_ANONYMOUS); err == nil {
			_ = unix.Madvise(page, advice[i%len(advice)]) // some combinations are invalid
		}
	}
	_ = unix.Kill(os.Getpid(), unix.SIGSTOP)
	_, _ = unix.Poll(nil, 60000)
}

func open(t *testing.T) *Reader {
	t.Helper()
	r, err := Open()
	require.NoError(t, err, "this takes root, and Linux 6.1 with CONFIG_DEBUG_INFO_BTF")
	t.Cleanup(func() { require.NoError(t, r.Close()) })
	return r
}

func TestFlagsAreThoseOfSmaps(t *testing.T) {
	r := open(t)
	r.assumed = 0
	child := exec.CommandContext(t.Context(), os.Args[0])
	child.Env = []string{"VMFLAGS_SAMPLES=1"}
	require.NoError(t, child.Start())
	t.Cleanup(func() { _ = child.Wait() })
	require.NoError(t, unix.Waitid(unix.P_PID, child.Process.Pid, nil, unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil))

	smaps, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", child.Process.Pid))
	require.NoError(t, err)
	var want []string
	var start, end uint64
	for line := range strings.Lines(string(smaps)) {
		if flags, is := strings.CutPrefix(line, "VmFlags:"); is && start < math.MaxInt64 { // [vsyscall] is the kernel's
			want = append(want, fmt.Sprintf("%x-%x %s", start, end, strings.TrimSpace(flags)))
		} else if strings.Contains(strings.Fields(line)[0], "-") {
			_, err := fmt.Sscanf(line, "%x-%x", &start, &end)
			require.NoError(t, err)
		}
	}
	require.Greater(t, len(want), 2000)
	got, err := r.Of(child.Process.Pid)
	require.NoError(t, err)
	require.Equal(t, want, strings.Split(strings.TrimSpace(string(got)), "\n"))
}

func TestWhatIsNotKnownIsNotGuessed(t *testing.T) {
	r := open(t)
	_, err := r.Of(math.MaxInt32)
	require.Error(t, err, "no such process")
	shadowStack := map[string]uint64{"amd64": 1 << 37, "arm64": 1 << 38}[runtime.GOARCH]
	_, err = appendNames(nil, 1|shadowStack)
	require.ErrorIs(t, err, ErrUnknown)
	require.ErrorContains(t, r.try(sample{"wf", private, unix.MADV_DONTDUMP}), "is said to have", "a kernel that has other bits")
}
