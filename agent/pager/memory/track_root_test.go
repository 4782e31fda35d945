//go:build root

package memory

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/test/isolation"
)

// tracked reports whether writes to a program's memory are detected.
func (p *program) tracked(m *Memory) bool {
	p.t.Helper()
	a := p.do("map 4")
	p.do("set %d 4 1", a)
	scan(p.t, m)
	p.do("set %d 1 1", a)
	return len(pagesAt(scan(p.t, m).Written, p.space(), a, 4)) == 1
}

// untouched proves that nothing of the tracking is left in a process: no flag of a userfaultfd (uw in proc_pid_smaps(5)), no
// descriptor, no tracer.
func untouched(t *testing.T, pid int) {
	t.Helper()
	dir := fmt.Sprintf("/proc/%d/", pid)
	smaps, err := os.ReadFile(dir + "smaps")
	require.NoError(t, err)
	for line := range strings.Lines(string(smaps)) {
		if flags, ok := strings.CutPrefix(line, "VmFlags:"); ok {
			require.NotContains(t, strings.Fields(flags), "uw")
			require.NotContains(t, strings.Fields(flags), "um")
		}
	}
	fds, err := os.ReadDir(dir + "fd")
	require.NoError(t, err)
	for _, fd := range fds {
		to, err := os.Readlink(dir + "fd/" + fd.Name())
		require.NoError(t, err)
		require.NotContains(t, to, "userfaultfd")
	}
	status, err := os.ReadFile(dir + "status")
	require.NoError(t, err)
	require.Contains(t, string(status), "TracerPid:\t0\n")
}

func TestReleaseLeavesNothingInTheProcess(t *testing.T) {
	for _, frozen := range []bool{false, true} {
		t.Run(fmt.Sprintf("frozen %v", frozen), func(t *testing.T) {
			p := start(t)
			p.do("threads 20")
			m := p.open(WriteProtect)
			require.True(t, p.tracked(m))
			smaps, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", p.cmd.Process.Pid))
			require.NoError(t, err)
			require.Contains(t, string(smaps), " uw", "this is how tracking would show")
			if frozen {
				freeze(t, m, p.cgroup)
			}
			require.NoError(t, m.Rest())
			untouched(t, p.cmd.Process.Pid)
			thaw(t, p.cgroup)
			require.False(t, p.tracked(m))
			untouched(t, p.cmd.Process.Pid)
		})
	}
}

// A frozen process can't run injected calls, so its new memory is reported as unknown without waiting.
func TestFrozenPodIsScanned(t *testing.T) {
	p := start(t)
	m := p.open(WriteProtect)
	a := p.do("map 10")
	scan(t, m)
	p.do("set %d 3 1", a)
	child := int(p.do("fork %d 1 1", a))
	freeze(t, m, p.cgroup)
	found := scan(t, m)
	require.Equal(t, until(3), pagesAt(found.Written, p.space(), a, 10))
	require.Equal(t, until(3), pagesAt(found.Written, spaceOf(t, child), a, 10))
	require.Positive(t, found.Guessed)
	require.Empty(t, scan(t, m).Freed)
}

// The dump reads the mappings concurrently with the last scan.
func TestMappingsOfAFrozenPodStayAsTheyAre(t *testing.T) {
	p := start(t)
	m := p.open(WriteProtect)
	scan(t, m)
	a := p.do("map 10")
	p.do("set %d 3 1", a)
	freeze(t, m, p.cgroup)
	flags := func() []string {
		smaps, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", p.cmd.Process.Pid))
		require.NoError(t, err)
		return regexp.MustCompile(`(?m)^(\w+-\w+|VmFlags:.*)`).FindAllString(string(smaps), -1)
	}
	before := flags()
	require.Equal(t, until(3), pagesAt(scan(t, m).Written, p.space(), a, 10))
	require.Equal(t, before, flags())

	thaw(t, p.cgroup)
	scan(t, m)
	p.do("set %d 1 2", a)
	require.Equal(t, until(1), pagesAt(scan(t, m).Written, p.space(), a, 10), "when it goes on, that is watched too")
}

func TestSystemCallsGoOn(t *testing.T) {
	p := start(t)
	p.tell("sleep 300")
	require.Equal(t, "asleep", p.line())
	m := p.open(WriteProtect)
	for range 5 {
		scan(t, m)
		require.NoError(t, m.Close())
		m = p.open(WriteProtect)
	}
	slept := p.answer()
	require.GreaterOrEqual(t, slept, uint64(300))
	require.Less(t, slept, uint64(1_000_000), "an error")
	require.True(t, p.tracked(m))
}

func TestSignalsKeepTheirMeaning(t *testing.T) {
	p := start(t)
	p.do("ignore %d", unix.SIGTRAP)
	p.do("handle %d", unix.SIGUSR1)
	for range 20 {
		m := p.open(WriteProtect)
		require.NoError(t, unix.Kill(p.cmd.Process.Pid, unix.SIGUSR1))
		require.True(t, p.tracked(m))
		require.NoError(t, m.Close())
	}
	require.EqualValues(t, unix.SIGUSR1, p.do("handle %d", unix.SIGUSR1))
	require.EqualValues(t, 1, p.do("disposition %d", unix.SIGTRAP))
	untouched(t, p.cmd.Process.Pid)
}

func TestSeccompIsNoHindrance(t *testing.T) {
	p := start(t)
	require.Zero(t, p.do("seccomp"))
	m := p.open(WriteProtect)
	require.True(t, p.tracked(m))
	require.NoError(t, m.Close())
	untouched(t, p.cmd.Process.Pid) // and is still alive
}

func (p *program) state() byte {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.cmd.Process.Pid))
	require.NoError(p.t, err)
	return stat[strings.LastIndexByte(string(stat), ')')+2]
}

func TestStoppedProcessStaysStopped(t *testing.T) {
	p := start(t)
	a := p.do("map 10")
	p.do("set %d 10 1", a)
	require.NoError(t, unix.Kill(p.cmd.Process.Pid, unix.SIGSTOP))
	require.Eventually(t, func() bool { return p.state() == 'T' }, second, tick)
	m := p.open(WriteProtect)
	for range 2 {
		require.Equal(t, until(10), pagesAt(scan(t, m).Written, p.space(), a, 10))
		require.Eventually(t, func() bool { return p.state() == 'T' }, second, tick)
	}
	require.NoError(t, unix.Kill(p.cmd.Process.Pid, unix.SIGCONT))
	require.True(t, p.tracked(m), "the next time")
}

// A process that already has a tracer is left alone.
func TestTracedProcessIsReadWhole(t *testing.T) {
	p := start(t)
	a := p.do("map 10")
	p.do("set %d 10 1", a)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	require.NoError(t, unix.PtraceSeize(p.cmd.Process.Pid))
	m := p.open(WriteProtect)
	for range attempts {
		require.Equal(t, until(10), pagesAt(scan(t, m).Written, p.space(), a, 10))
	}
	require.NoError(t, unix.PtraceInterrupt(p.cmd.Process.Pid))
	var status unix.WaitStatus
	_, err := unix.Wait4(p.cmd.Process.Pid, &status, unix.WALL, nil)
	require.NoError(t, err)
	require.NoError(t, unix.PtraceDetach(p.cmd.Process.Pid))
	require.False(t, p.tracked(m))
}

// After a kill -9 of the tracker at any moment, the program continues with its own registers and without tracking.
func TestProgramGoesOnWhenWeAreKilled(t *testing.T) {
	p := start(t)
	p.do("threads 3")
	a := p.do("map 2000")
	p.do("set %d 2000 3", a)
	const rounds = 40
	for i := range rounds {
		watcher := isolation.Command("watch")
		watcher.Env = append(watcher.Env, "WATCH="+p.cgroup)
		watcher.Stdin, watcher.Stdout = nil, nil
		out, err := watcher.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, watcher.Start())
		seen := make([]byte, 1)
		_, err = out.Read(seen) // it has begun
		require.NoError(t, err)
		p.do("saturate %d 2000 %d", a, i%7+1)
		require.NoError(t, watcher.Process.Kill())
		_ = watcher.Wait()
		p.do("set %d 2000 %d", a, i)
		require.EqualValues(t, 2000*i, p.do("sum %d 2000", a))
	}
	require.Eventually(t, func() bool { // the tracing child finishes its work first
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
		return err == nil && strings.Contains(string(status), "TracerPid:\t0\n")
	}, second, tick)
	untouched(t, p.cmd.Process.Pid)
	require.True(t, p.tracked(p.open(WriteProtect)))
}

// watch tracks the processes of a cgroup over and over, until it is killed.
func watch() int {
	for told := false; ; told = true {
		m, err := Open(context.Background(), []Container{{Name: "c", Cgroup: os.Getenv("WATCH")}}, Options{Tracking: WriteProtect})
		if err == nil {
			_, err = m.Scan(context.Background())
		}
		if err != nil {
			fmt.Println(err)
			return 1
		}
		if !told {
			fmt.Println("began")
		}
		if err := m.Close(); err != nil {
			return 1
		}
	}
}

func TestProcessesThatEndMeanwhile(t *testing.T) {
	dir := newCgroup(t)
	shell := exec.Command("sh", "-c", "echo $$ >"+filepath.Join(dir, "cgroup.procs")+
		"; i=0; while [ $i -lt 400 ]; do (sh -c 'a=1; exec true' & true | true; sleep 0.001 &) ; i=$((i+1)); done; wait")
	require.NoError(t, shell.Start())
	done := make(chan error, 1)
	go func() { done <- shell.Wait() }()
	m, err := Open(t.Context(), []Container{{Name: "c", Cgroup: dir}}, Options{Tracking: WriteProtect})
	require.NoError(t, err)
	defer m.Close()
	into := make([]byte, 256*pager.PageSize)
	for scans := 0; ; scans++ {
		found := scan(t, m)
		for _, r := range found.Written {
			_, err := m.Read(r, into)
			require.NoError(t, err)
		}
		select {
		case err := <-done:
			require.NoError(t, err, "no program has died of it")
			require.NotZero(t, scans)
			require.Eventually(t, func() bool { pids, err := cgroup.AllProcesses(dir); return err == nil && len(pids) == 0 }, second, tick, "none is held")
			return
		default:
		}
	}
}

// After a mapping is moved or merged, the kernel leaves marks on its pages that make them look clean although they are written.
func TestMovedPagesAreWatched(t *testing.T) {
	const page = pager.PageSize
	p := start(t)
	m := p.open(WriteProtect)
	a := p.do("map 8")
	p.do("set %d 8 1", a)
	scan(t, m)
	b := p.do("move %d 1", a+7*page)
	scan(t, m)
	p.do("back %d 1 %d", b, a+7*page)
	moved := p.do("move %d 4", a+4*page)
	for value := range 5 {
		p.do("set %d 4 %d", a, value)
		p.do("set %d 4 %d", moved, value)
		found := scan(t, m).Written
		require.Equal(t, until(4), pagesAt(found, p.space(), a, 4), "round %d", value)
		require.Equal(t, until(4), pagesAt(found, p.space(), moved, 4), "round %d", value)
	}
}
