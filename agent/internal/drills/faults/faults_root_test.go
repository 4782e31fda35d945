//go:build root

package faults

import (
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/drills/netfault"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/test/isolation"
)

func TestEachFaultEndsInEachWay(t *testing.T) {
	endings := map[string]func(h *host){
		"deadline": nil,
		"heal":     func(h *host) { require.NoError(h.t, HealAll(h.t.Context(), h.Node.RunDir)) },
		"datagram": func(h *host) {
			require.NoError(h.t, netfault.SendHalt([]byte(token), []netip.AddrPort{h.Config.Address}))
		},
		"killed worker": func(h *host) { require.True(h.t, h.record().Worker.signal(os.Kill)) },
	}
	for fault, inEffect := range map[*droverv1.Fault]func(*host) bool{
		{Kind: pause, Process: theContainer}:         func(h *host) bool { return h.cat.paused() },
		{Kind: diskFull}:                             (*host).storeFull,
		{Kind: cpuPressure, Cores: 1}:                (*host).loaded,
		{Kind: memoryPressure, MemoryBytes: 8 << 20}: (*host).loaded,
	} {
		for name, end := range endings {
			t.Run(fault.GetKind()+"/"+name, func(t *testing.T) {
				h, f := newHost(t), proto.CloneOf(fault)
				if f.GetKind() == diskFull {
					h.mountStore()
				}
				if end == nil {
					f.Duration = durationpb.New(50 * time.Millisecond)
				}
				require.False(t, inEffect(h))
				require.NoError(t, h.start(f))
				if end != nil {
					require.True(t, inEffect(h))
					require.False(t, h.status().GetHealed())
					end(h)
				}
				h.await("the effect ends", func() bool { return !inEffect(h) })
				require.True(t, h.awaitHealed().GetHit())
				require.True(t, h.cat.answers())
				_, err := netfault.Halted(h.record().Job.id())
				require.Error(t, err, "the halt listener is removed")
			})
		}
	}
}

func TestSeveralCallersCleanUpAfterOneWorker(t *testing.T) {
	h := newHost(t)
	require.NoError(t, h.start(&droverv1.Fault{Kind: cpuPressure, Cores: 1}))
	require.True(t, h.record().Worker.signal(os.Kill))
	var callers errgroup.Group
	for range 8 {
		callers.Go(func() error { return h.HealAll(t.Context()) })
	}
	require.NoError(t, callers.Wait())
	require.True(t, h.status().GetHealed())
}

func TestKernelKillsAWorkerThatHangs(t *testing.T) {
	require.EqualError(t, isolation.Command("hang").Run(), "signal: killed")
}

func TestFaultEndsWhenItCanNoLongerBeHalted(t *testing.T) {
	h := newHost(t)
	require.NoError(t, h.start(&droverv1.Fault{Kind: pause, Process: theContainer}))
	require.NoError(t, netfault.HealAll())
	require.Contains(t, h.awaitHealed().GetDetail(), "ended early")
}

func TestPausedAgentContinues(t *testing.T) {
	h := newHost(t) // this process is the agent
	require.NoError(t, h.start(&droverv1.Fault{Kind: pause, Process: theAgent, Duration: durationpb.New(100 * time.Millisecond)}))
	require.Regexp(t, `^paused [1-9]\d* threads$`, h.awaitHealed().GetDetail())
}

func TestEndOfAPauseKeepsAFreeze(t *testing.T) {
	h := newHost(t)
	require.NoError(t, h.start(&droverv1.Fault{Kind: pause, Process: theContainer}))
	require.NoError(t, h.pod.Freezer().Freeze(t.Context()))
	_, err := h.cat.in.Write([]byte{1})
	require.NoError(t, err)
	require.NoError(t, h.HealAll(t.Context()))
	h.await("the pod is frozen", func() bool { frozen, _ := h.pod.Freezer().Frozen(); return frozen })
	echoed, err := unix.IoctlGetInt(int(h.cat.out.(*os.File).Fd()), unix.TIOCINQ)
	require.NoError(t, err)
	require.Zero(t, echoed)
	require.NoError(t, h.pod.Freezer().Thaw())
	require.True(t, h.cat.answers())
}

func TestPauseDoesNotHideAnExit(t *testing.T) {
	h := newHost(t)
	require.NoError(t, h.start(&droverv1.Fault{Kind: pause, Process: theContainer}))
	require.NoError(t, h.cat.Process.Kill())
	h.awaitHealed()
	require.EqualError(t, h.cat.Wait(), "signal: killed")
}

func TestKillStrikesOnlyTheContainerAndOnlyOnce(t *testing.T) {
	h, f := newHost(t), &droverv1.Fault{Kind: kill, Process: theContainer}
	placeholder := h.runInContainer(0)
	require.NoError(t, h.start(f))
	require.False(t, h.cat.answers())
	require.True(t, placeholder.answers())
	require.Equal(t, "killed 1 process", h.awaitHealed().GetDetail())

	restarted, first := h.runInContainer(unix.CLONE_NEWPID), h.record().file
	require.NoError(t, h.start(f))
	require.True(t, restarted.answers())

	h.drill.Id = "next"
	require.NoError(t, h.start(f))
	require.False(t, restarted.answers())
	require.NoFileExists(t, first)
}

func TestKillSparesTheCRIUOfOtherPods(t *testing.T) {
	h, f := newHost(t), &droverv1.Fault{Kind: kill, Process: theCRIU}
	program := filepath.Join(t.TempDir(), "criu")
	agenttest.Run(t, "cp", "/bin/cat", program)
	workOn := func(program, uid string) *cat {
		dir := h.Node.MoveDir(node.CaptureID(uid))
		require.NoError(t, os.MkdirAll(dir, 0o700))
		log, err := os.Create(dir + "/dump.log")
		require.NoError(t, err)
		defer log.Close()
		return startCat(t, &exec.Cmd{Path: program, Args: []string{"cat"}, Stderr: log})
	}
	other, reader := workOn(program, "u-plain2"), workOn("/bin/cat", "u-plain")
	require.ErrorContains(t, h.start(f), "no criu process was running")
	require.False(t, h.awaitHealed().GetHit())

	h.drill.Id = "next"
	ours := workOn(program, "u-plain")
	require.NoError(t, h.start(f))
	require.False(t, ours.answers())
	require.True(t, other.answers())
	require.True(t, reader.answers())
}

func TestLoadIsChargedToThePodAndLeavesWithIt(t *testing.T) {
	h := newHost(t)
	require.NoError(t, h.start(&droverv1.Fault{Kind: memoryPressure, MemoryBytes: 32 << 20}))
	h.await("the pod is charged", func() bool { used, _ := h.pod.WorkingSet(); return used >= 32<<20 })
	dumped, err := cgroup.AllProcesses(h.Cgroup("", ""))
	require.NoError(t, err)
	require.Equal(t, []int{h.cat.Process.Pid}, dumped)
	require.NoError(t, h.cat.Process.Kill())
	require.Contains(t, h.awaitHealed().GetDetail(), "until the pod moved or exited")
}

func TestMissingVictimIsRefused(t *testing.T) {
	h := newHost(t)
	require.ErrorContains(t, h.start(&droverv1.Fault{Kind: kill, Process: theContainer, Container: ".."}), `runs no container ".."`)
	h.drill.Pod = "other"
	require.ErrorContains(t, h.start(&droverv1.Fault{Kind: kill, Process: theContainer}), "does not know the pod")
	require.True(t, h.cat.answers())
}

// All cases are on the test's own file system, so a broken guard cannot fill the machine's.
func TestSharedDiskIsNeverFilled(t *testing.T) {
	h := newHost(t)
	h.mountStore()
	own, part, bound := h.Node.StateDir, h.Node.StatePath("part"), t.TempDir()
	require.True(t, ownDisk(own, h.Node.RunDir))
	require.NoError(t, os.Mkdir(part, 0o700))
	require.False(t, ownDisk(own, part), "it holds the run directory")
	require.False(t, ownDisk(part, h.Node.RunDir), "a plain directory")
	for _, point := range []string{bound, "/var/log"} {
		require.NoError(t, unix.Mount(part, point, "", unix.MS_BIND, ""))
		t.Cleanup(func() { require.NoError(t, unix.Unmount(point, unix.MNT_DETACH)) })
		require.False(t, ownDisk(point, h.Node.RunDir), "a bind mount")
	}
	require.False(t, ownDisk(own, h.Node.RunDir), "it holds the host's logs")

	quota := &storage.Quota{Node: h.Node}
	require.NoError(t, h.start(&droverv1.Fault{Kind: diskFull}))
	require.False(t, h.storeFull())
	require.False(t, h.status().GetHit())
	require.ErrorContains(t, quota.Admit(t.Context(), 1, "the image"), "a drill")
	h.await("the refusal counts", func() bool { return h.status().GetHit() })
	require.True(t, h.record().Worker.signal(os.Kill))
	h.await("the store admits data", func() bool { return quota.Admit(t.Context(), 1, "the image") == nil })
}
