package wrapper

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/runc"
)

// nodeVariable makes the test binary act as the wrapper of the node in that directory.
const nodeVariable = "DROVER_TEST_NODE"

func TestMain(m *testing.M) {
	if dir := os.Getenv(nodeVariable); dir != "" {
		os.Exit(Wrapper{Store: shim.Store(dir + "/store"), Runc: dir + "/runc"}.Run(os.Args[1:]))
	}
	os.Exit(m.Run())
}

// fakeRunc logs its calls. Its restore waits for a verdict, and then leaves a process that exits with the code that it is sent.
const fakeRunc = `#!/bin/sh
cd "$DROVER_TEST_NODE"
echo "$*" >>calls
case "$*" in *" restore "*)
	read verdict <verdict
	[ "$verdict" = resume ] || exit 1
	mkdir -p root/id-app
	(read code <code; exit "$code") &
	echo "{\"init_process_pid\": $!}" >root/id-app/state.json
esac
`

type testNode struct {
	*testing.T
	dir   string
	store shim.Store
}

func newNode(t *testing.T) testNode {
	n := testNode{T: t, dir: t.TempDir()}
	n.store = shim.Store(n.dir + "/store")
	require.NoError(t, os.WriteFile(n.dir+"/runc", []byte(fakeRunc), 0o700))
	return n
}

func (n testNode) command(args ...string) *exec.Cmd {
	program, err := os.Executable()
	require.NoError(n, err)
	cmd := exec.CommandContext(n.Context(), program, append([]string{"--root", n.dir + "/root", "--log", n.dir + "/log"}, args...)...)
	cmd.Env = append(os.Environ(), nodeVariable+"="+n.dir, "GORACE=atexit_sleep_ms=0")
	return cmd
}

// run returns the output of a command, and whether it has reached runc.
func (n testNode) run(args ...string) (out string, reached bool) {
	require.NoError(n, os.RemoveAll(n.dir+"/calls"))
	text, err := n.command(args...).CombinedOutput()
	require.Equal(n, strings.HasPrefix(string(text), "drover: "), err != nil, "%s: %v", text, err)
	_, err = os.Stat(n.dir + "/calls")
	return string(text), err == nil
}

func (n testNode) passes(args ...string) {
	n.Helper()
	out, reached := n.run(args...)
	require.True(n, reached, out)
}

func (n testNode) refuses(reason string, args ...string) {
	n.Helper()
	out, reached := n.run(args...)
	require.False(n, reached)
	require.Contains(n, out, reason)
	log, err := os.ReadFile(n.dir + "/log")
	require.NoError(n, err)
	require.Contains(n, string(log), reason, "containerd takes the reason from the log")
}

// create returns the command that creates a container of the Pod object ns/web.
func (n testNode) create(pod, name, move string) []string {
	kind, bundle := "container", filepath.Join(n.dir, "bundles", pod+name)
	if name == "" {
		kind = "sandbox"
	}
	require.NoError(n, shim.ReplaceJSON(bundle+"/config.json", specs.Spec{
		Root: &specs.Root{Path: "rootfs"}, Process: &specs.Process{}, Linux: &specs.Linux{CgroupsPath: "/kubepods/pod/" + name},
		Mounts: []specs.Mount{{Destination: "/data", Type: "bind", Source: "/kubelet/data"}},
		Annotations: map[string]string{
			criType: kind, criName: name, criSandbox: "id-", criPodUID: pod, criPodNamespace: "ns", criPodName: "web", annotation.Move: move,
		},
	}))
	return []string{"create", "--bundle", bundle, "id-" + name}
}

func (n testNode) exec(command ...string) []string {
	require.NoError(n, shim.ReplaceJSON(n.dir+"/process", specs.Process{Args: command}))
	return []string{"exec", "--process", n.dir + "/process", "--detach", "--pid-file", n.dir + "/exec.pid", "id-app"}
}

func (n testNode) save(phase shim.Phase) shim.Copy {
	c := shim.Copy{
		Key: shim.MoveKey("m1"), Phase: phase, Namespace: "ns", Name: "web", Move: "m1",
		Members: []shim.Member{{Name: "app", Commands: [][]string{{"probe"}}, Mounts: []shim.Mount{{Volume: "data", Destination: "/data"}}}},
		Volumes: []shim.Volume{{Name: "data", Kind: shim.Claim, Dir: n.dir + "/received", Received: true}},
	}
	require.NoError(n, n.store.SaveCopy(c))
	return c
}

// setRunning gives runc a state in which this process is the container's.
func (n testNode) setRunning(id string) {
	stat, err := os.ReadFile("/proc/self/stat")
	require.NoError(n, err)
	start, _ := runc.ParseStartTime(string(stat))
	require.NoError(n, shim.ReplaceJSON(runc.StateFile(n.dir+"/root", id), runc.State{Pid: os.Getpid(), Start: start}))
}

func TestPodStartsWithoutItsRecord(t *testing.T) {
	n := newNode(t)
	require.NoError(t, os.WriteFile(string(n.store), nil, 0o600))
	n.passes(n.create("pod", "", "")...)
	n.passes(n.create("pod", "app", "")...)
	n.passes("kill", "id-app", "9")
	n.passes("--version")
}

func TestProtectedPodIsLeftAlone(t *testing.T) {
	n := newNode(t)
	n.passes(n.create("pod", "", "")...)
	n.passes(n.create("pod", "app", "")...)
	n.setRunning("id-")
	require.NoError(t, n.store.Bind(n.save(shim.Protected), "pod"))
	n.passes("kill", "--all", "id-app", "9") // it has exited, and containerd must be able to say so
	n.setRunning("id-app")

	for _, args := range [][]string{{"kill", "id-app", "15"}, {"kill", "--all", "id-", "9"}, {"pause", "id-app"}, n.create("pod", "app", ""), n.create("pod", "", ""), n.exec("sh")} {
		n.refuses("is being migrated", args...)
	}
	out, reached := n.run(n.exec("probe")...)
	require.False(t, reached, out)
	require.FileExists(t, n.dir+"/exec.pid")

	n.save(shim.Running)
	n.passes(n.exec("probe")...)
	n.passes("kill", "id-app", "15")
	create := n.create("pod", "app", "")
	n.passes(create...)
	spec, err := shim.ReadJSON[specs.Spec](create[2] + "/config.json")
	require.NoError(t, err)
	require.Equal(t, n.dir+"/received", spec.Mounts[0].Source, "a restarted container has the volumes that the pod has brought")

	left := n.save(shim.Left)
	_, reached = n.run(n.exec("probe")...)
	require.False(t, reached)
	n.passes("kill", "id-app", "9")
	n.refuses("has left", create...)
	require.NoError(t, os.RemoveAll(n.store.CopyPath(left)))
	n.refuses("has left", n.create("pod", "", "")...)
}

func TestOnlyTheExpectedPodArrives(t *testing.T) {
	n := newNode(t)
	n.refuses("is not in progress", n.create("pod", "", "m1")...)
	c := n.save(shim.Arriving)
	n.refuses("pod_annotations", n.create("pod", "", "")...)
	n.refuses("pod_annotations", n.create("pod", "", "m2")...)
	n.passes(n.create("pod", "", "m1")...)
	n.refuses("is not in progress", n.create("twin", "", "m1")...)
	n.refuses("is being migrated", n.create("pod", "ephemeral", "")...)

	n.setRunning("id-")
	n.refuses("is being migrated", "kill", "id-", "9")
	require.FileExists(t, n.store.DisturbedFile(c))
}

// startMonitor starts a placeholder, but outside any cgroup.
func (n testNode) startMonitor() (shim.Container, *exec.Cmd) {
	c := shim.Container{ID: "id-app", Pod: "pod", Name: "app", Bundle: n.dir, RuncRoot: n.dir + "/root", Root: n.dir + "/rootfs"}
	require.NoError(n, os.Mkdir(c.RunFile(""), 0o700))
	for _, fifo := range []string{c.RunFile(shim.OrdersFile), n.dir + "/verdict", n.dir + "/code"} {
		require.NoError(n, unix.Mkfifo(fifo, 0o600))
	}
	orders, err := os.OpenFile(c.RunFile(shim.OrdersFile), os.O_RDWR, 0)
	require.NoError(n, err)
	defer orders.Close()
	cmd := n.command(monitorCommand, c.ID)
	cmd.ExtraFiles = []*os.File{orders}
	require.NoError(n, cmd.Start())
	c.Monitor = cmd.Process.Pid
	require.NoError(n, n.store.SaveContainer(c))
	return c, cmd
}

func TestPlaceholderOutlivesAFailedRestore(t *testing.T) {
	n := newNode(t)
	c, monitor := n.startMonitor()
	out, _ := n.run("state", c.ID)
	require.Contains(t, out, `"status":"running"`)
	n.refuses("has not been restored", n.exec("sh")...)

	for _, verdict := range []string{"cancel", "resume"} {
		out, _ := n.run(shim.RestoreCommand, c.ID, "--restore", "/images", "--runtime-opt=--work-path", "--runtime-opt=/work")
		require.Empty(t, out)
		pid, err := os.ReadFile(c.RunFile(shim.AttemptFile))
		require.NoError(t, err)
		line, err := os.ReadFile("/proc/" + string(pid) + "/cmdline")
		require.NoError(t, err)
		require.Contains(t, string(line), "--image-path\x00/images\x00--work-path\x00/work\x00id-app")
		require.NoError(t, os.WriteFile(n.dir+"/verdict", []byte(verdict+"\n"), 0))
	}
	require.NoError(t, c.Send(shim.Order{Exit: new(1)}), "which has no effect on a restored container")
	out, _ = n.run(shim.RestoreCommand, c.ID, "--restore", "/images")
	require.Contains(t, out, "runs already")
	require.NoError(t, os.WriteFile(n.dir+"/code", []byte("42\n"), 0))
	require.EqualError(t, monitor.Wait(), "exit status 42")
}

func TestPlaceholderIsKilledLikeAContainer(t *testing.T) {
	n := newNode(t)
	c, monitor := n.startMonitor()
	out, _ := n.run("kill", c.ID, "15")
	require.Empty(t, out)
	require.EqualError(t, monitor.Wait(), "exit status 143")
	n.refuses("container not running", "kill", c.ID, "9")
	out, _ = n.run("state", c.ID)
	require.Contains(t, out, `"status":"stopped"`)
}
