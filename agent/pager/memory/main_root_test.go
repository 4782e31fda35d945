//go:build root

package memory

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/test/isolation"
)

func TestMain(m *testing.M) {
	isolation.Main(m, "memory", play)
}

// build compiles the program that the tests scan.
func build(t testing.TB) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "program")
	out, err := exec.Command("cc", "-O1", "-o", path, "testdata/program.c", "-lpthread").CombinedOutput()
	require.NoError(t, err, "needs a C compiler: apt-get install gcc libc6-dev\n%s", out)
	return path
}

// program runs in a freezer cgroup of its own.
type program struct {
	t      testing.TB
	cmd    *exec.Cmd
	in     *bufio.Writer
	out    *bufio.Reader
	cgroup string
}

func start(t testing.TB) *program { return startIn(t, 0) }

// startIn starts it in namespaces of its own: clone(2).
func startIn(t testing.TB, namespaces uintptr) *program {
	t.Helper()
	p := &program{t: t, cmd: exec.Command(build(t)), cgroup: newCgroup(t)}
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: namespaces}
	in, err := p.cmd.StdinPipe()
	require.NoError(t, err)
	out, err := p.cmd.StdoutPipe()
	require.NoError(t, err)
	p.in, p.out = bufio.NewWriter(in), bufio.NewReader(out)
	p.run()
	return p
}

// run starts the command in the cgroup.
func (p *program) run() {
	p.t.Helper()
	require.NoError(p.t, p.cmd.Start())
	p.t.Cleanup(func() {
		thaw(p.t, p.cgroup)
		_ = p.cmd.Process.Kill()
		_ = p.cmd.Wait()
	})
	require.NoError(p.t, os.WriteFile(filepath.Join(p.cgroup, "cgroup.procs"), []byte(strconv.Itoa(p.cmd.Process.Pid)), 0))
	require.Equal(p.t, fmt.Sprintf("ready %d", p.space().Pid), p.line())
}

// newCgroup makes a cgroup that is killed and removed at the end.
func newCgroup(t testing.TB) string {
	t.Helper()
	root := "/sys/fs/cgroup/freezer"
	if _, err := os.Stat(root); err != nil {
		root = "/sys/fs/cgroup"
	}
	dir, err := os.MkdirTemp(mkdir(t, filepath.Join(root, isolation.Name())), "")
	require.NoError(t, err)
	t.Cleanup(func() {
		thaw(t, dir)
		require.Eventually(t, func() bool {
			pids, err := cgroup.AllProcesses(dir)
			require.NoError(t, err)
			for _, pid := range pids {
				_ = unix.Kill(pid, unix.SIGKILL)
			}
			return unix.Rmdir(dir) == nil
		}, time.Minute, 5*time.Millisecond)
	})
	return dir
}

func mkdir(t testing.TB, dir string) string {
	t.Helper()
	require.NoError(t, os.MkdirAll(dir, 0o755))
	return dir
}

func setFreezer(t testing.TB, cgroup, v1, v2 string) {
	t.Helper()
	file, state := filepath.Join(cgroup, "freezer.state"), v1
	if _, err := os.Stat(file); err != nil {
		file, state = filepath.Join(cgroup, "cgroup.freeze"), v2
	}
	require.NoError(t, os.WriteFile(file, []byte(state), 0))
}

func thaw(t testing.TB, cgroup string) { t.Helper(); setFreezer(t, cgroup, "THAWED", "0") }

func freeze(t testing.TB, m *Memory, cgroup string) {
	t.Helper()
	require.Eventually(t, func() bool {
		setFreezer(t, cgroup, "FROZEN", "1")
		state, err := os.ReadFile(filepath.Join(cgroup, "freezer.state"))
		return (err != nil || strings.HasPrefix(string(state), "FROZEN")) && m.frozen()
	}, time.Minute, time.Millisecond)
}

func (p *program) line() string {
	p.t.Helper()
	line, err := p.out.ReadString('\n')
	require.NoError(p.t, err, "the program has died")
	return strings.TrimSpace(line)
}

func (p *program) tell(format string, args ...any) {
	p.t.Helper()
	fmt.Fprintf(p.in, format+"\n", args...)
	require.NoError(p.t, p.in.Flush())
}

func (p *program) answer() uint64 {
	p.t.Helper()
	line := p.line()
	n, err := strconv.ParseUint(strings.TrimPrefix(line, "ok "), 10, 64)
	require.NoError(p.t, err, line)
	return n
}

func (p *program) do(format string, args ...any) uint64 {
	p.t.Helper()
	p.tell(format, args...)
	return p.answer()
}

func (p *program) space() pager.Space { return spaceOf(p.t, p.cmd.Process.Pid) }

func spaceOf(t testing.TB, pid int) pager.Space {
	t.Helper()
	id, err := identify(pid)
	require.NoError(t, err)
	return pager.Space{Container: "c", Pid: id.inner}
}

func (p *program) open(how Tracking) *Memory {
	p.t.Helper()
	return p.openAs(Options{Tracking: how})
}

func (p *program) openAs(o Options) *Memory {
	p.t.Helper()
	m, err := Open(context.Background(), []Container{{Name: "c", Pid: p.cmd.Process.Pid, Cgroup: p.cgroup}}, o)
	require.NoError(p.t, err)
	p.t.Cleanup(func() { require.NoError(p.t, m.Close()) })
	return m
}

func scan(t testing.TB, m *Memory) pager.Scan {
	t.Helper()
	s, err := m.Scan(context.Background())
	require.NoError(t, err)
	return s
}

// pagesAt returns the pages of the runs that lie in a range of a space, numbered from the range's start.
func pagesAt(list []pager.Run, of pager.Space, start uint64, pages int) []int {
	var in []int
	for _, r := range list {
		for at := r.Start; at < r.End(); at += pager.PageSize {
			if r.Space == of && at >= start && at < start+uint64(pages)*pager.PageSize {
				in = append(in, int((at-start)/pager.PageSize))
			}
		}
	}
	return in
}

// until is 0, 1, ... n-1.
func until(n int) []int { return from(0, n) }

func from(a, b int) []int {
	var list []int
	for i := a; i < b; i++ {
		list = append(list, i)
	}
	return list
}
