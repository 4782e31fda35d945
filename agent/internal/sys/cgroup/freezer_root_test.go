//go:build root

package cgroup

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/test/isolation"
)

func TestMain(m *testing.M) { isolation.Main(m, "cgroup", nil) }

// A host with v1 controllers also has the v2 freezer, in the hierarchy named unified.
func bothFreezers() map[string]Freezer {
	v2 := "/sys/fs/cgroup"
	freezers := map[string]Freezer{}
	if !Unified(v2) {
		freezers["v1"] = Freezer{dir: filepath.Join("/sys/fs/cgroup/freezer", isolation.Name()+"-freezer")}
		v2 += "/unified"
	}
	freezers["v2"] = Freezer{dir: filepath.Join(v2, isolation.Name()+"-freezer"), v2: true}
	return freezers
}

func TestThawRepeatsInterruptedCalls(t *testing.T) {
	for name, f := range bothFreezers() {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, os.Mkdir(f.dir, 0o755))
			defer func() { require.NoError(t, unix.Rmdir(f.dir)) }()
			// cat would retry after EINTR. Perl's sysread does not.
			pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0) // v1 freezes the reader of a stream without waking it
			require.NoError(t, err)
			ours, theirs := os.NewFile(uintptr(pair[0]), "ours"), os.NewFile(uintptr(pair[1]), "theirs")
			defer ours.Close()
			defer theirs.Close()
			require.NoError(t, unix.SetsockoptTimeval(pair[1], unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 600}))
			var output strings.Builder
			cmd := exec.CommandContext(t.Context(), "perl", "-e", `print sysread(STDIN, $_, 77) // $!`)
			cmd.Stdin, cmd.Stdout = theirs, &output
			require.NoError(t, cmd.Start())
			require.NoError(t, os.WriteFile(filepath.Join(f.dir, "cgroup.procs"), []byte(fmt.Sprint(cmd.Process.Pid)), 0))
			require.Eventually(t, func() bool {
				call, _ := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", cmd.Process.Pid))
				return strings.Contains(string(call), " 0x4d ") // 77
			}, time.Minute, time.Millisecond)
			for range 10 {
				require.NoError(t, f.Freeze(t.Context()))
				require.NoError(t, f.Thaw())
			}
			// The first freeze of a host on cgroup v1 patches the kernel, which gives the thread time.
			other := Freezer{dir: f.dir + "-other", v2: f.v2}
			require.NoError(t, os.Mkdir(other.dir, 0o755))
			defer func() { require.NoError(t, unix.Rmdir(other.dir)) }()
			require.NoError(t, other.BeginFreeze())
			for range 1000 { // a freeze that is given up has woken the thread, which may not have run yet
				require.NoError(t, f.BeginFreeze())
				require.NoError(t, f.Thaw())
			}
			_, err = ours.WriteString("abc")
			require.NoError(t, err)
			require.NoError(t, cmd.Wait())
			require.Equal(t, "3", output.String())
		})
	}
}

func TestFreezerOfBothVersions(t *testing.T) {
	for name, f := range bothFreezers() {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, os.Mkdir(f.dir, 0o755))
			defer func() { require.NoError(t, unix.Rmdir(f.dir)) }()
			cmd := exec.Command("sh", "-c", "while :; do :; done")
			require.NoError(t, cmd.Start())
			require.NoError(t, os.WriteFile(filepath.Join(f.dir, "cgroup.procs"), []byte(fmt.Sprint(cmd.Process.Pid)), 0))
			for range 10 {
				require.NoError(t, f.Freeze(t.Context()))
				frozen, err := f.Frozen()
				require.NoError(t, err)
				require.True(t, frozen)
				require.NoError(t, f.Thaw())
				frozen, err = f.Frozen()
				require.NoError(t, err)
				require.False(t, frozen)
			}
			require.NoError(t, f.Freeze(t.Context()))
			n, err := f.Kill()
			require.NoError(t, err)
			require.Equal(t, 1, n)
			require.NoError(t, f.Thaw())
			require.Error(t, cmd.Wait())
			require.Eventually(t, func() bool { n, err := f.Kill(); return err == nil && n == 0 }, time.Minute, time.Millisecond)
		})
	}
	require.Error(t, Freezer{dir: "/sys/fs/cgroup/none"}.Freeze(t.Context()))
}
