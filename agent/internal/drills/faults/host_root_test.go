//go:build root

package faults

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/durationpb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/test/isolation"
)

// The tests run in their own PID, network and mount namespaces, so no fault can reach the machine.
func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == subcommand {
		if err := Main(os.Args[2], os.Args[3]); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
		return
	}
	isolation.Main(m, "faults", func(string) int { // a worker that hangs
		if dieAfter(100*time.Millisecond) == nil {
			_ = unix.Kill(os.Getpid(), unix.SIGSTOP)
		}
		return 1
	})
}

const token = "0123456789abcdef"

// host is the node fra with real workers. Its pod "plain" is a cat in a real cgroup.
type host struct {
	*Injector
	t              *testing.T
	drill          *droverv1.Drill
	pod, container cgroup.Group
	cat            *cat
}

func (h *host) Cgroup(_, _ string) string { return h.container.Freezer().Path() }

func newHost(t *testing.T) *host {
	path, address := isolation.Name()+"-"+node.NewID(), netip.MustParseAddrPort("127.0.0.1:7400")
	h := &host{t: t, drill: &droverv1.Drill{Id: node.NewID(), Pod: "plain"}, pod: cgroup.At(path), container: cgroup.At(path + "/main")}
	h.Injector = &Injector{
		Config: configs.Config{Node: "fra", Address: address}, Driver: h, State: agenttest.ThreeNodes(t).Machine,
		Node: &node.Node{Name: "fra", StateDir: t.TempDir(), RunDir: "/run/" + path},
	}
	require.NoError(t, h.Node.MakeDirs())
	for _, controller := range []string{"freezer", "memory", "cpu", "cpuacct"} {
		require.NoError(t, os.MkdirAll(h.container.Dir(controller), 0o755))
	}
	if cgroup.Unified(cgroup.Root) {
		require.NoError(t, os.WriteFile(h.pod.Dir("")+"/cgroup.subtree_control", []byte("+memory"), 0))
	}
	t.Cleanup(func() {
		require.NoError(t, h.container.Remove())
		require.NoError(t, h.pod.Remove())
	})
	h.cat = h.runInContainer(unix.CLONE_NEWPID)
	t.Cleanup(func() {
		require.NoError(t, h.HealAll(context.Background()))
		require.NoError(t, h.pod.Freezer().Thaw())
	})
	return h
}

func (h *host) runInContainer(cloneFlags uintptr) *cat {
	cmd := exec.Command("cat")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: cloneFlags}
	c := startCat(h.t, cmd)
	require.NoError(h.t, os.WriteFile(h.Cgroup("", "")+"/cgroup.procs", []byte(strconv.Itoa(cmd.Process.Pid)), 0))
	return c
}

// mountStore gives the store a small file system of its own.
func (h *host) mountStore() {
	image := filepath.Join(h.t.TempDir(), "image")
	agenttest.Run(h.t, "mkfs.ext4", "-q", image, "16M")
	agenttest.Run(h.t, "mount", "-o", "loop", image, h.Node.StateDir)
	dir := h.Node.StateDir
	h.t.Cleanup(func() { require.NoError(h.t, unix.Unmount(dir, unix.MNT_DETACH)) })
}

// start starts the fault f1. Unless it has a duration, it lasts longer than any test waits.
func (h *host) start(f *droverv1.Fault) error {
	if f.Id = "f1"; f.GetKind() != kill && f.GetDuration() == nil {
		f.Duration = durationpb.New(maxDuration)
	}
	return h.Start(h.t.Context(), h.drill, []byte(token), f)
}

func (h *host) record() *record {
	r, err := load(recordFile(h.Node.RunDir, h.drill.GetId()+"+f1"))
	require.NoError(h.t, err)
	return r
}

func (h *host) status() *droverv1.FaultStatus {
	all, err := h.Statuses(h.drill.GetId())
	require.NoError(h.t, err)
	require.Len(h.t, all, 1)
	return all[0]
}

func (h *host) await(what string, done func() bool) {
	h.t.Helper()
	require.Eventually(h.t, done, time.Minute, 2*time.Millisecond, what)
}

func (h *host) awaitHealed() *droverv1.FaultStatus {
	h.t.Helper()
	h.await("the fault is healed", func() bool { return h.status().GetHealed() })
	return h.status()
}

func (h *host) loaded() bool {
	groups, _ := filepath.Glob(h.pod.Dir("memory") + "/_drill-*")
	return len(groups) > 0 && populated(groups[0])
}

func (h *host) storeFull() bool {
	file := h.Node.StatePath("probe")
	defer os.Remove(file)
	return os.WriteFile(file, make([]byte, 256<<10), 0o600) != nil
}

// cat is a process that echoes its input.
type cat struct {
	*exec.Cmd
	in  io.Writer
	out io.Reader
}

func startCat(t *testing.T, cmd *exec.Cmd) *cat {
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	c := &cat{cmd, in, out}
	require.True(t, c.answers())
	return c
}

func (c *cat) answers() bool {
	_, _ = c.in.Write([]byte{1})
	_, err := c.out.Read(make([]byte, 1))
	return err == nil
}

func (c *cat) paused() bool {
	p, _ := procfs.NewProc(c.Process.Pid)
	stat, _ := p.Stat()
	return stat.State == "t"
}
