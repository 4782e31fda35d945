//go:build root

package fill

import (
	"context"
	"errors"
	"fmt"
	"io"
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

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
	source "github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/agent/pager/send"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/test/isolation"
)

// runGuest is a process that CRIU dumps and restores. It churns until there is a file `end` in its directory.
func runGuest(dir, size string) error {
	// CRIU may be unable to dump descriptors inherited from the test runner.
	if err := closeInherited(map[int32]bool{}); err != nil {
		return err
	}
	pages, err := strconv.Atoi(size)
	if err != nil {
		return err
	}
	m, err := newMemory(pages)
	if err != nil {
		return err
	}
	for i := range pages {
		if tag := tagOf(i); tag != 0 {
			m.write(i, tag)
		}
	}
	fmt.Println("ready")
	ended := make(chan struct{})
	go func() {
		for !exists(filepath.Join(dir, "end")) {
			nap(time.Millisecond)
		}
		close(ended)
	}()
	if err := m.churn(ended); err != nil {
		return err
	}
	for i := range pages {
		if err := m.check(i); err != nil {
			return err
		}
	}
	fmt.Println("right")
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// guest is a runGuest process in a freezer cgroup.
type guest struct {
	t           *testing.T
	dir, cgroup string
	pid         int
}

func startGuest(t *testing.T, pages int) *guest {
	t.Helper()
	dir, err := os.MkdirTemp("/run", "guest")
	require.NoError(t, err)
	g := &guest{t: t, dir: dir, cgroup: "/sys/fs/cgroup/freezer/" + isolation.Name()}
	require.NoError(t, os.MkdirAll(g.cgroup, 0o755))
	out, err := os.Create(filepath.Join(dir, "out"))
	require.NoError(t, err)
	defer out.Close()
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command("/bin/sh", "-ec", `echo $$ > "$0/cgroup.procs"; exec < /dev/null; exec "$@"`, g.cgroup, self, dir, strconv.Itoa(pages))
	cmd.Env, cmd.Stdout, cmd.Stderr = []string{isolation.Environ("guest")}, out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	require.NoError(t, cmd.Start())
	go func() { _ = cmd.Wait() }()
	g.pid = cmd.Process.Pid
	t.Cleanup(func() {
		_ = os.WriteFile(g.cgroup+"/freezer.state", []byte("THAWED"), 0)
		for _, pid := range g.processes() {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
		g.until("its end", func() bool { return len(g.processes()) == 0 })
		require.NoError(t, os.Remove(g.cgroup))
		require.NoError(t, os.RemoveAll(dir))
	})
	g.until("ready", func() bool { return strings.HasPrefix(g.said(), "ready\n") })
	return g
}

func (g *guest) processes() (all []int) {
	text, _ := os.ReadFile(g.cgroup + "/cgroup.procs")
	for _, f := range strings.Fields(string(text)) {
		if pid, err := strconv.Atoi(f); err == nil {
			all = append(all, pid)
		}
	}
	return all
}

func (g *guest) said() string {
	text, _ := os.ReadFile(filepath.Join(g.dir, "out"))
	return string(text)
}

func (g *guest) until(what string, is func() bool) {
	g.t.Helper()
	for deadline := time.Now().Add(within); !is(); nap(time.Millisecond) {
		require.True(g.t, time.Now().Before(deadline), "waiting for %s: %s", what, g.said())
	}
}

// end makes the guest check all its memory.
func (g *guest) end() {
	g.t.Helper()
	require.NoError(g.t, os.WriteFile(filepath.Join(g.dir, "end"), nil, 0o600))
	g.until("what it says", func() bool { return strings.Contains(g.said(), "right") || len(g.processes()) == 0 })
	require.Contains(g.t, g.said(), "right")
}

// dump sends the guest's memory to a store, as a move does, and dumps the rest to images. This kills the guest.
func (g *guest) dump() setting {
	t := g.t
	t.Helper()
	set := setting{filepath.Join(g.dir, "store"), filepath.Join(g.dir, "work")}
	require.NoError(t, os.MkdirAll(filepath.Join(g.dir, "images"), 0o700))
	require.NoError(t, os.MkdirAll(set.work, 0o700))
	require.NoError(t, os.WriteFile(g.cgroup+"/freezer.state", []byte("FROZEN"), 0))
	g.until("the freeze", func() bool {
		state, _ := os.ReadFile(g.cgroup + "/freezer.state")
		return string(state) == "FROZEN\n"
	})
	m, err := source.Open(t.Context(), []source.Container{{Name: victimSpace.Container, Pid: g.pid, Cgroup: g.cgroup}}, source.Options{Tracking: source.Hash})
	require.NoError(t, err)
	defer m.Close()
	s, err := store.Create(set.dir, 0)
	require.NoError(t, err)
	defer s.Close()
	far, near := io.Pipe()
	received := make(chan error, 1)
	go func() {
		err := s.Receive(context.Background(), far)
		_ = far.CloseWithError(err)
		received <- err
	}()
	sender, err := send.New(m, near, send.Options{})
	require.NoError(t, err)
	var sum batch.Sum
	_, sum, err = sender.Final(t.Context())
	require.NoError(t, err)
	require.NoError(t, near.Close())
	require.NoError(t, <-received)
	require.NoError(t, s.Seal(sum))
	g.criu("dump", "--tree", strconv.Itoa(g.pid), "--freeze-cgroup", g.cgroup)
	return set
}

// restore restores the guest from the images, with a pager for its memory.
func (g *guest) restore() {
	require.NoError(g.t, os.WriteFile(g.cgroup+"/freezer.state", []byte("THAWED"), 0))
	g.criu("restore", "--restore-detached", "--lazy-pages")
	require.NoError(g.t, os.WriteFile(g.cgroup+"/cgroup.procs", []byte(strconv.Itoa(g.pid)), 0))
}

func (g *guest) criu(args ...string) {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(g.t.Context(), within)
	defer cancel()
	log := args[0] + ".log"
	cmd := exec.CommandContext(ctx, "criu", append(args, "--images-dir", filepath.Join(g.dir, "images"), "--work-dir", filepath.Join(g.dir, "work"),
		"--manage-cgroups=ignore", "--log-file", log, "-v4")...)
	start := time.Now()
	out, err := cmd.CombinedOutput()
	if err != nil {
		text, _ := os.ReadFile(filepath.Join(g.dir, "work", log))
		err = errors.Join(err, fmt.Errorf("%s %s", out, text[max(0, len(text)-4000):]))
	}
	require.NoError(g.t, err)
	g.t.Logf("criu %s: %v", args[0], time.Since(start))
}

// TestRestoresWithCRIU dumps a process that constantly forks, discards and remaps memory. It restores it lazily and kills the
// pager and the watchdog while the pages are filled in.
func TestRestoresWithCRIU(t *testing.T) {
	g := startGuest(t, 16384)
	nap(moment(300 * time.Millisecond))
	set := g.dump()
	p := startPager(t, set)
	g.restore()
	const kills = 10
	var before Progress
	for n := range kills {
		if n == kills/2 {
			require.NoError(t, p.Begin(t.Context()))
		}
		if n%4 == 0 {
			before = works(t, p, before)
		}
		if before.Done {
			break
		}
		nap(moment(10 * time.Millisecond))
		_ = unix.Kill([]int{before.Pid, before.Keeper}[n%2], unix.SIGKILL)
		before = successor(t, p, before)
		t.Logf("%+v", before)
	}
	wait(t, p)
	g.end()
	noViews(t, set.dir)
}

// TestRestoresAsFastWhateverTheSize shows how long CRIU takes to restore a small process and a large one.
func TestRestoresAsFastWhateverTheSize(t *testing.T) {
	for _, pages := range []int{8 << 20 / pager.PageSize, 1 << 30 / pager.PageSize} {
		t.Run(fmt.Sprint(pages*pager.PageSize>>20, " MiB"), func(t *testing.T) {
			g := startGuest(t, pages)
			set := g.dump()
			start := time.Now()
			p := startPager(t, set)
			t.Log("pager: ", time.Since(start))
			g.restore()
			start = time.Now()
			require.NoError(t, p.Begin(t.Context()))
			wait(t, p)
			t.Log("all there: ", time.Since(start))
			g.end()
		})
	}
}
