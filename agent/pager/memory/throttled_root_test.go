//go:build root

package memory

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/isolation"
)

// throttled puts a program into a cgroup and returns a function that sets its CPU limit.
func (p *program) throttled() (set func(cores float64)) {
	p.t.Helper()
	const period = 100_000
	file, format := filepath.Join(p.cgroup, "cpu.max"), "%d 100000"
	if !strings.HasPrefix(p.cgroup, filepath.Join("/sys/fs/cgroup", isolation.Name())) {
		root := "/sys/fs/cgroup/cpu"
		dir, err := os.MkdirTemp(root, isolation.Name())
		require.NoError(p.t, err)
		enter := func(cgroup string) {
			require.NoError(p.t, os.WriteFile(filepath.Join(cgroup, "cgroup.procs"), []byte(strconv.Itoa(p.cmd.Process.Pid)), 0))
		}
		enter(dir)
		p.t.Cleanup(func() {
			enter(root)
			require.NoError(p.t, os.Remove(dir))
		})
		file, format = filepath.Join(dir, "cpu.cfs_quota_us"), "%d"
	}
	return func(cores float64) {
		require.NoError(p.t, os.WriteFile(file, fmt.Appendf(nil, format, int(cores*period)), 0))
	}
}

// Tracking starts promptly even for a heavily throttled pod, because its limit is lifted briefly.
func TestThrottledPodIsWatched(t *testing.T) {
	p := start(t)
	p.do("threads 4")
	a := p.do("map 2000")
	set := p.throttled()
	set(0.01)
	p.tell("saturate %d 2000 1000000", a)
	hurried := 0
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug})) // says why tracking did not start
	for range 5 {
		m, err := Open(t.Context(), []Container{{Name: "c", Cgroup: p.cgroup}}, Options{Tracking: WriteProtect, Log: log, Hurry: func() func() {
			hurried++
			set(float64(runtime.NumCPU()))
			return func() { set(0.01) }
		}})
		require.NoError(t, err)
		scan(t, m)
		smaps, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", p.cmd.Process.Pid))
		require.NoError(t, err)
		require.Contains(t, string(smaps), " uw")
		require.NoError(t, m.Close())
	}
	require.Equal(t, 5, hurried)
}
