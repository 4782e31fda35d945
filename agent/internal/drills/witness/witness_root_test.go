//go:build root

package witness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/isolation"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == "witness" {
		if err := Sample(os.Args[3]); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
		return
	}
	isolation.Main(m, "witness", nil)
}

// host is a node with a real sampler and a real cgroup. It watches the pod "plain", which fra owns.
type host struct {
	*Witness
	t       *testing.T
	mesh    *state.Machine
	freezer cgroup.Freezer
	network []route.PodStatus
}

const uid = "u-plain"

func (h *host) Cgroup(_, _ string) string { return h.freezer.Path() }
func (h *host) Dir(uid string) string     { return h.Node.RunPath("pages", uid) }
func (h *host) Status(context.Context) (route.Status, error) {
	return route.Status{Pods: h.network}, nil
}

func (h *host) Info(string) (driver.Info, error) {
	if _, err := os.Stat(h.freezer.Path()); err != nil {
		return driver.Info{}, driver.ErrNotFound
	}
	return driver.Info{}, nil
}

func newHost(t *testing.T, name string) *host {
	group := cgroup.At(isolation.Name() + "-" + node.NewID())
	h := &host{t: t, mesh: agenttest.ThreeNodes(t).Machine, freezer: group.Freezer()}
	h.startAgent(&node.Node{Name: name, StateDir: t.TempDir(), RunDir: t.TempDir()})
	require.NoError(t, h.Node.MakeDirs())
	require.NoError(t, os.Mkdir(h.Node.StatePath(node.JournalsDir), 0o700))
	t.Cleanup(func() {
		require.NoError(t, h.Stop())
		require.NoError(t, group.Remove())
	})
	h.watch(time.Minute)
	return h
}

func (h *host) startAgent(n *node.Node) {
	h.Witness = &Witness{Node: n, Driver: h, State: h.mesh, Router: h, Pagers: h}
}

func (h *host) watch(d time.Duration) {
	require.NoError(h.t, h.Watch(h.t.Context(), "d1", "plain", time.Now().Add(d)))
}

// run starts a process in the pod's cgroup.
func (h *host) run(cloneFlags uintptr) *os.Process {
	cmd := exec.Command("sleep", "600")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: cloneFlags}
	require.NoError(h.t, os.MkdirAll(h.freezer.Path(), 0o755))
	require.NoError(h.t, cmd.Start())
	h.t.Cleanup(func() { cmd.Process.Kill(); h.freezer.Thaw(); cmd.Wait() })
	require.NoError(h.t, os.WriteFile(filepath.Join(h.freezer.Path(), "cgroup.procs"), []byte(strconv.Itoa(cmd.Process.Pid)), 0))
	return cmd.Process
}

func (h *host) inspect() *droverv1.PodInspection {
	result, err := h.Inspect(h.t.Context(), "d1")
	require.NoError(h.t, err)
	return result
}

// runs reports whether the pod runs in samples that begin after the call.
func (h *host) runs() bool {
	start := time.Now()
	for range 2 {
		now := time.Now()
		require.Eventually(h.t, func() bool { return h.read().Sampled.After(now) }, time.Minute, time.Millisecond)
	}
	runs := h.inspect().GetRuns()
	return len(runs) > 0 && runs[len(runs)-1].GetUntil().AsTime().After(start)
}

func TestTwoCopiesHaveOverlappingPeriods(t *testing.T) {
	fra, ams := newHost(t, "fra"), newHost(t, "ams")
	fra.run(syscall.CLONE_NEWPID)
	ams.run(syscall.CLONE_NEWPID)
	require.Eventually(t, func() bool {
		for _, a := range fra.inspect().GetRuns() {
			for _, b := range ams.inspect().GetRuns() {
				if a.GetFrom().AsTime().Before(b.GetUntil().AsTime()) && b.GetFrom().AsTime().Before(a.GetUntil().AsTime()) {
					return true
				}
			}
		}
		return false
	}, time.Minute, 10*time.Millisecond)
}

func TestOnlyAPodThatCanExecuteRuns(t *testing.T) {
	h := newHost(t, "fra")
	h.run(0)
	require.False(t, h.runs(), "a helper in the pod's cgroup")

	work := filepath.Join(h.Node.MoveDir("m1"), "restore", "main")
	require.NoError(t, shim.ReplaceJSON(work+"/restore.json", criu.RestoreOptions{Work: work, Cgroup: h.freezer.Path()}))
	require.NoError(t, shim.ReplaceJSON(work+"2/restore.json", criu.RestoreOptions{Work: work + "2", Cgroup: "/another/pod"}))
	process := h.run(syscall.CLONE_NEWPID)
	require.False(t, h.runs(), "at the gate")
	require.NoError(t, os.WriteFile(work+"/resuming", nil, 0o600))
	require.True(t, h.runs())

	require.NoError(t, h.freezer.Freeze(t.Context()))
	require.False(t, h.runs(), "frozen")
	require.NoError(t, h.freezer.Thaw())
	require.True(t, h.runs())
	require.Greater(t, len(h.inspect().GetRuns()), 1)

	require.NoError(t, process.Kill())
	require.False(t, h.runs(), "killed")
}

func TestSamplerOutlivesTheAgentButNotTheDrill(t *testing.T) {
	h := newHost(t, "fra")
	h.run(syscall.CLONE_NEWPID)
	sampler := h.read()
	h.startAgent(h.Node)
	h.watch(time.Minute)
	require.True(t, h.runs())
	require.Equal(t, sampler.PID, h.read().PID)

	require.NoError(t, h.Stop())
	require.False(t, sampler.alive())
	require.NoDirExists(t, h.path(""))
	require.NotEmpty(t, h.inspect().GetRuns())

	h.watch(time.Minute)
	sampler = h.read()
	h.watch(-grace)
	require.Eventually(t, func() bool { return !sampler.alive() }, time.Minute, time.Millisecond)
	require.NoDirExists(t, h.path(""))
}

func TestInspectFailsWithoutACompleteRecord(t *testing.T) {
	h := newHost(t, "fra")
	require.ErrorContains(t, h.Watch(t.Context(), "d2", "absent", time.Now()), "does not know the pod")
	_, err := h.Inspect(t.Context(), "d2")
	require.ErrorContains(t, err, "has not watched")

	sampler := h.read()
	require.Positive(t, sampler.PID)
	require.NoError(t, syscall.Kill(sampler.PID, syscall.SIGKILL))
	require.NoError(t, detached.WaitStarted(t.Context(), sampler.PID, sampler.StartTime))
	h.watch(time.Minute)
	_, err = h.Inspect(t.Context(), "d1")
	require.ErrorContains(t, err, "the sampler stopped")

	h.Detach = []string{"sh", "-c", "echo no scope >&2"}
	require.ErrorContains(t, h.Watch(t.Context(), "d2", "plain", time.Now()), "no scope")
}

func TestLeftoversOfAnAbortedMove(t *testing.T) {
	for _, name := range []string{"fra", "ams"} {
		h := newHost(t, name)
		require.Empty(t, h.inspect().GetLeftovers())
		apply := func(c state.Command) {
			r := h.mesh.Apply(c)
			require.True(t, r.OK, r.Reason)
		}
		apply(state.Reserve{Migration: "m1", Pod: "plain", Source: "fra", Target: "ams"})
		want := []string{h.Node.StatePath(node.JournalsDir, "m1.source"), h.Node.MoveDir("m1")}
		for _, dir := range append(want, h.Dir(uid), h.Node.MoveDir("another")) {
			require.NoError(t, os.MkdirAll(dir, 0o700))
		}
		h.run(syscall.CLONE_NEWPID)
		h.network = []route.PodStatus{{UID: uid, Device: "veth1", Held: true}}
		require.Empty(t, h.inspect().GetLeftovers(), "the move is open")

		apply(state.Abort{Migration: "m1", Reason: "test"})
		if name == "fra" {
			want = append(want, "a hold on the pod's incoming packets")
		} else {
			want = append(want, "a copy of the pod", "the pod's network device veth1", h.freezer.Path(), h.Dir(uid))
		}
		require.Equal(t, want, h.inspect().GetLeftovers())
	}
}
