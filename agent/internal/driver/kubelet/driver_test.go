package kubelet

import (
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/runc"
	"github.com/drover-mesh/drover/state"
)

// testNode has the files that the wrapper, runc and the kubelet would have written. This process stands in for each container.
type testNode struct {
	*testing.T
	*Driver
	dir string
}

func newNode(t *testing.T) testNode {
	dir := t.TempDir()
	d, err := New(dir+"/store", nil, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	return testNode{t, d, dir}
}

func (n testNode) kubeletDir(pod string) string { return n.dir + "/kubelet/pods/" + pod }

// start records a sandbox with the container app.
func (n testNode) start(pod, sandbox string, placeholder bool) {
	stat, err := os.ReadFile("/proc/self/stat")
	require.NoError(n, err)
	start, _ := runc.ParseStartTime(string(stat))
	require.NoError(n, errors.Join(os.MkdirAll(n.kubeletDir(pod), 0o700), os.MkdirAll(n.dir+"/claim", 0o700)))
	for name, id := range map[string]string{shim.Sandbox: sandbox, "app": sandbox + "-app"} {
		c := shim.Container{
			ID: id, Pod: pod, Name: name, Sandbox: sandbox, Bundle: n.dir + "/run/bundles/" + id, RuncRoot: n.dir + "/run/runc", NetNS: "/netns/" + sandbox,
			Upper: "/snapshots/" + id, Binds: map[string]string{"/etc/hosts": n.kubeletDir(pod) + "/etc-hosts", "/claim": n.dir + "/claim"}, Placeholder: placeholder,
		}
		require.NoError(n, errors.Join(n.store.SaveContainer(c), os.MkdirAll(c.RunFile(""), 0o700)))
		require.NoError(n, shim.ReplaceJSON(runc.StateFile(c.RuncRoot, id), runc.State{Pid: os.Getpid(), Start: start}))
	}
}

func (n testNode) reboot() { require.NoError(n, os.RemoveAll(n.dir+"/run")) }

func (n testNode) phase(pod string) shim.Phase {
	c, err := n.store.CopyOf(pod)
	require.NoError(n, err)
	return c.Phase
}

// arrive takes a move as far as its restore, and returns the directories that it has filled.
func (n testNode) arrive(m kube.Move) map[string]string {
	require.NoError(n, errors.Join(n.Expect(m), n.Expect(m), n.Assign(m), n.Assign(m)))
	dirs, err := n.MakeDirs(state.Pod{UID: m.UID})
	require.NoError(n, err)
	paths := map[string]string{}
	for _, dir := range dirs {
		paths[dir.Name] = dir.Path
		require.DirExists(n, dir.Path)
	}
	require.Len(n, paths, 3)
	c, expected := n.store.Expected("ns", "web", "clone")
	require.True(n, expected)
	require.NoError(n, n.store.Bind(c, "clone"))
	n.start("clone", "s2", true)
	return paths
}

func (n testNode) tearDown(uid string) {
	for range 2 {
		require.NoError(n, errors.Join(n.Remove(n.Context(), uid), n.Unmount(state.Pod{UID: uid}), n.RemoveDirs(state.Pod{UID: uid})))
	}
}

func testMove() kube.Move {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "web", UID: "pod"}, Spec: corev1.PodSpec{
		InitContainers: []corev1.Container{{Name: "init"}},
		Containers:     []corev1.Container{{Name: "app", VolumeMounts: []corev1.VolumeMount{{Name: "disk", MountPath: "/disk"}, {Name: "claim", MountPath: "claim/"}}}},
		Volumes:        []corev1.Volume{{Name: "disk", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}}, {Name: "claim"}},
	}}
	return kube.Move{
		ID: "m1", UID: "uid", Addr: netip.MustParseAddr("10.0.0.1"), Pod: pod, TargetName: "web", Claims: []kube.Claim{{Volume: "claim", Name: "data", Copied: true}},
	}
}

func TestAPodThatLeavesNeverStartsAgain(t *testing.T) {
	n, m := newNode(t), testMove()
	require.ErrorContains(t, n.Track(m.UID, m.Pod), "runtimeClassName")
	n.start("pod", "s1", false)
	require.NoError(t, errors.Join(n.Track(m.UID, m.Pod), n.Untrack(m.UID)))
	require.Empty(t, n.phase("pod"))

	require.NoError(t, errors.Join(n.Track(m.UID, m.Pod), n.Track(m.UID, m.Pod)))
	require.True(t, n.Native(m.UID))
	require.Empty(t, n.CheckMove(m))
	dirs, err := n.Dirs(state.Pod{UID: m.UID})
	require.NoError(t, err)
	require.Equal(t, []driver.Dir{
		{Name: "root/app", Path: "/snapshots/s1-app"}, {Name: "volume/claim", Path: n.dir + "/claim"},
		{Name: "volume/disk", Path: n.kubeletDir("pod") + "/volumes/kubernetes.io~empty-dir/disk"},
	}, dirs)
	require.NoError(t, n.Protect(m))
	require.Equal(t, shim.Protected, n.phase("pod"))
	require.NoError(t, n.Expect(m))
	require.ErrorContains(t, n.Assign(m), "earlier copy")
	require.NoError(t, errors.Join(n.Unexpect(m.ID), n.Unexpect(m.ID)))

	n.tearDown(m.UID)
	require.NoError(t, n.Sweep(t.Context()))
	require.Equal(t, shim.Left, n.phase("pod"))
	require.Error(t, n.Track(m.UID, m.Pod))
	require.DirExists(t, n.dir+"/claim")
	_, err = n.Status(m.UID)
	require.ErrorIs(t, err, driver.ErrNotFound)
}

func TestAnAbortedMoveLeavesNothing(t *testing.T) {
	n, m := newNode(t), testMove()
	dirs := n.arrive(m)
	require.ErrorContains(t, n.Unprotect(m.UID), "has not been restored")
	require.Error(t, n.Untrack(m.UID))
	n.tearDown(m.UID)
	for _, dir := range dirs {
		require.NoDirExists(t, dir)
	}
	require.Equal(t, shim.Left, n.phase("clone"))

	n.reboot()
	require.NoError(t, errors.Join(os.Remove(n.kubeletDir("clone")), n.Sweep(t.Context())))
	for _, dir := range []string{"pods", "copies", "uids", "claims", "trash"} {
		left, err := n.store.List(dir)
		require.NoError(t, err)
		require.Empty(t, left, dir)
	}
}

func TestVolumesOutliveTheSandboxAndClaimsThePod(t *testing.T) {
	n, m := newNode(t), testMove()
	dirs := n.arrive(m)
	require.NoError(t, errors.Join(n.Finish(m.UID), n.Unprotect(m.UID), n.Unprotect(m.UID)))
	require.False(t, n.Native(m.UID))
	uid, _ := n.UIDOf("clone")
	require.Equal(t, m.UID, uid)

	n.reboot()
	require.NoError(t, n.Sweep(t.Context()))
	n.start("clone", "s3", false)
	_, err := n.Sandbox(m.UID)
	require.ErrorIs(t, err, driver.ErrNotFound, "the new sandbox is not the pod that the mesh knows")
	_, known := n.UIDOf("clone")
	require.False(t, known)
	n.tearDown(m.UID)
	require.Equal(t, shim.Running, n.phase("clone"))
	require.DirExists(t, dirs["volume/disk"])

	m.Pod.UID = "clone"
	require.NoError(t, n.Track("clone", m.Pod))
	require.True(t, n.Native("clone"))
	again, err := n.Dirs(state.Pod{UID: "clone"})
	require.NoError(t, err)
	require.Contains(t, again, driver.Dir{Name: "volume/disk", Path: dirs["volume/disk"]})

	n.reboot()
	require.NoError(t, errors.Join(os.RemoveAll(n.dir+"/kubelet"), n.Sweep(t.Context())))
	require.DirExists(t, dirs["volume/disk"], "the kubelet's disk may not be mounted yet")
	require.NoError(t, errors.Join(os.MkdirAll(n.kubeletDir(""), 0o700), n.Sweep(t.Context())))
	require.NoDirExists(t, dirs["volume/disk"])
	require.DirExists(t, dirs["volume/claim"])
}

func TestExpectTrustsNoName(t *testing.T) {
	n := newNode(t)
	for _, spoil := range []func(*kube.Move){
		func(m *kube.Move) { m.ID = "../m" },
		func(m *kube.Move) { m.Claims[0].Name = "../../data" },
		func(m *kube.Move) { m.Pod.Spec.Volumes[0].Name = ".." },
		func(m *kube.Move) { m.Pod.Spec.Containers[0].Name = "a/b" },
	} {
		m := testMove()
		spoil(&m)
		require.ErrorContains(t, n.Expect(m), "not a valid name")
	}
}

func TestCheckSpec(t *testing.T) {
	for name, set := range map[string]func(*corev1.Pod){
		"hostNetwork": func(p *corev1.Pod) { p.Spec.HostNetwork = true },
		"hostUsers":   func(p *corev1.Pod) { p.Spec.HostUsers = new(false) },
		"HugePages":   func(p *corev1.Pod) { p.Spec.Volumes[0].EmptyDir.Medium = corev1.StorageMediumHugePages },
		"subPathExpr": func(p *corev1.Pod) { p.Spec.Containers[0].VolumeMounts[1].SubPathExpr = "$(POD)" },
		"mountPropagation": func(p *corev1.Pod) {
			p.Spec.Containers[0].VolumeMounts[0].MountPropagation = new(corev1.MountPropagationHostToContainer)
		},
		budgetKey: func(p *corev1.Pod) { p.Annotations = map[string]string{budgetKey: "100"} },
		modeKey:   func(p *corev1.Pod) { p.Annotations = map[string]string{modeKey: "fast"} },
	} {
		m := testMove()
		set(m.Pod)
		refusals := checkSpec(m).Refusals
		require.Len(t, refusals, 1, name)
		require.Contains(t, refusals[0].Reason, name)
	}
}
