package claims

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-helpers/storage/volume"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/kubetest"
)

var errCrash = errors.New("crash")

// api is a cluster's API server. It binds and protects new volumes, and fails all writes once it has made a given number.
type api struct {
	client.Client
	t      *testing.T
	part   *Part
	writes int // how many more succeed; negative for all
}

func newAPI(t *testing.T, objects ...client.Object) *api {
	for _, name := range []string{"a", "b", "c"} {
		objects = append(objects, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: host(name)}})
	}
	a := &api{Client: kubetest.Client(t, objects...), t: t, writes: -1}
	a.part = &Part{client: a, namespace: "drover", dir: t.TempDir()}
	return a
}

func host(node string) map[string]string {
	return map[string]string{corev1.LabelHostname: "host-" + node}
}

func (a *api) write(do func() error) error {
	if a.writes == 0 {
		return errCrash
	}
	a.writes--
	return do()
}

func (a *api) Create(ctx context.Context, o client.Object, opts ...client.CreateOption) error {
	if len(opts) > 0 { // a dry run
		return nil
	}
	switch o := o.(type) {
	case *corev1.PersistentVolume:
		o.Finalizers, o.Status.Phase = []string{"kubernetes.io/pv-protection"}, corev1.VolumeBound
	case *corev1.PersistentVolumeClaim:
		o.Status.Phase = corev1.ClaimBound
	}
	return a.write(func() error { return a.Client.Create(ctx, o, opts...) })
}

func (a *api) Update(ctx context.Context, o client.Object, opts ...client.UpdateOption) error {
	return a.write(func() error { return a.Client.Update(ctx, o, opts...) })
}

func (a *api) Delete(ctx context.Context, o client.Object, opts ...client.DeleteOption) error {
	if pv, ok := o.(*corev1.PersistentVolume); ok {
		require.Equal(a.t, corev1.PersistentVolumeReclaimRetain, pv.Spec.PersistentVolumeReclaimPolicy, "a provisioner could delete the data")
	}
	return a.write(func() error { return a.Client.Delete(ctx, o, opts...) })
}

// volumes describes all volumes by their role: their path, the nodes that can mount them, and their reclaim policy.
func (a *api) volumes() map[string]string {
	var list corev1.PersistentVolumeList
	require.NoError(a.t, a.List(a.t.Context(), &list))
	found := map[string]string{}
	for _, pv := range list.Items {
		nodes := ""
		for _, node := range []string{"a", "b", "c"} {
			if volume.CheckNodeAffinity(&pv, host(node)) == nil {
				nodes += node
			}
		}
		found[pathOf(&pv)] = fmt.Sprintf("%s on %q, %s", roleOf(&pv), nodes, pv.Spec.PersistentVolumeReclaimPolicy)
	}
	return found
}

func (a *api) requireNoRecords() {
	var list corev1.ConfigMapList
	require.NoError(a.t, a.List(a.t.Context(), &list))
	require.Empty(a.t, list.Items)
}

func (a *api) bound() binding {
	b, err := a.part.lookUp(a.t.Context(), "ns", "data")
	require.NoError(a.t, err)
	return b
}

// plan plans a move from node a to node b.
func (a *api) plan(id, cluster string, volumes ...corev1.Volume) (kube.Move, kube.Findings) {
	m := kube.Move{ID: id, Source: kube.Place{Cluster: "east", Node: "a"}, Target: kube.Place{Cluster: cluster, Node: "b"}, Pod: podWith("web", volumes...)}
	f, err := a.part.Plan(a.t.Context(), &m)
	require.NoError(a.t, err)
	return m, f
}

func (a *api) check(m kube.Move) kube.Findings {
	f, err := a.part.Check(a.t.Context(), m)
	require.NoError(a.t, err)
	return f
}

func (a *api) create(ctx context.Context, m kube.Move) error { return a.part.Create(ctx, m, nil) }

// interrupt runs step with a crash after n writes, and reports whether the crash came before its end.
func (a *api) interrupt(n int, step func(context.Context, kube.Move) error, m kube.Move) bool {
	a.writes = n
	err := step(a.t.Context(), m)
	if a.writes = -1; err != nil {
		require.ErrorIs(a.t, err, errCrash)
	}
	return err != nil
}

func podWith(name string, volumes ...corev1.Volume) *corev1.Pod {
	if volumes == nil {
		volumes = []corev1.Volume{{Name: "v", VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}}
	}
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: name, UID: types.UID(name)}, Spec: corev1.PodSpec{Volumes: volumes}}
}

// storage returns the claim data, and a provisioned volume at /disk on node a, which change may change.
func storage(change func(*corev1.PersistentVolumeSpec)) []client.Object {
	claim := &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "data", UID: "claim"},
		Spec: corev1.PersistentVolumeClaimSpec{
			VolumeName: "pv", AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}},
		},
		Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound},
	}
	pv := (&record{Original: newVolume(claim, false)}).volumeAt("", "host-a", "/disk")
	pv.ObjectMeta = metav1.ObjectMeta{
		Name: "pv", UID: "pv", Annotations: map[string]string{volume.AnnDynamicallyProvisioned: "example.com/local"}, Finalizers: []string{"kubernetes.io/pv-protection"},
	}
	pv.Spec.PersistentVolumeReclaimPolicy, pv.Status.Phase = corev1.PersistentVolumeReclaimDelete, corev1.VolumeBound
	if change != nil {
		change(&pv.Spec)
	}
	return []client.Object{claim, pv}
}

func TestAnAbortRestoresTheVolumeAfterAnyCrash(t *testing.T) {
	for n, inCreate := 0, true; inCreate; n++ {
		for k, inAbort := 0, true; inAbort; k++ {
			a := newAPI(t, storage(nil)...)
			before := a.bound()
			m, _ := a.plan("m1", "east")
			if inCreate = a.interrupt(n, a.create, m); !inCreate {
				require.Equal(t, map[string]string{a.part.interimDir("m1", "data"): `interim on "b", Retain`}, a.volumes())
			}
			inAbort = a.interrupt(k, a.part.Abort, m)
			require.NoError(t, a.part.Discard(t.Context(), m))

			after := a.bound()
			require.Equal(t, before.claim, after.claim)
			require.Equal(t, before.volume.Spec, after.volume.Spec)
			require.Equal(t, before.volume.Annotations, after.volume.Annotations)
			require.Equal(t, map[string]string{"/disk": ` on "a", Delete`}, a.volumes())
			require.NoDirExists(t, a.part.interimDir("m1", "data"))
			a.requireNoRecords()
		}
	}
}

func TestActivateBindsTheCopyAfterAnyCrash(t *testing.T) {
	for n, crashed := 0, true; crashed; n++ {
		a := newAPI(t, storage(nil)...)
		m, f := a.plan("m1", "east")
		require.Empty(t, append(f.Refusals, a.check(m).Refusals...))
		require.Contains(t, f.Warnings[0], "claim data loses the reclaim policy Delete")
		a.interrupt(n, a.create, m)
		require.NoError(t, a.create(t.Context(), m))
		crashed = a.interrupt(n, a.part.Activate, m)
		require.NoError(t, a.part.Activate(t.Context(), m))

		dir := a.part.copyDir("m1", "data")
		require.Equal(t, map[string]string{"/disk": `retained on "a", Retain`, dir: `copy on "b", Retain`}, a.volumes())
		require.Equal(t, dir, pathOf(a.bound().volume))
		require.NotContains(t, a.bound().volume.Annotations, volume.AnnDynamicallyProvisioned)
		a.requireNoRecords()
	}
}

func TestLateCleanUpLeavesTheNextMoveAlone(t *testing.T) {
	a := newAPI(t, storage(nil)...)
	first, _ := a.plan("m1", "east")
	require.NoError(t, a.create(t.Context(), first))
	_, f := a.plan("m2", "east")
	require.Contains(t, f.Refusals[0].Reason, "still in use by the move m1")
	require.NoError(t, a.part.Abort(t.Context(), first)) // while the target is down

	second, _ := a.plan("m2", "east")
	require.NoError(t, a.create(t.Context(), second))
	require.NoError(t, a.part.Activate(t.Context(), second))
	require.NoError(t, a.part.Discard(t.Context(), first))
	require.Equal(t, a.part.copyDir("m2", "data"), pathOf(a.bound().volume))
}

func TestAClaimMovesToAnotherClusterAndBack(t *testing.T) {
	east, west := newAPI(t, storage(nil)...), newAPI(t)
	m, _ := east.plan("m1", "west")
	for n, crashed := 0, true; crashed; n++ {
		crashed = west.interrupt(n, west.create, m)
		require.NoError(t, west.part.Discard(t.Context(), m))
		require.Nil(t, west.bound().claim)
		require.Empty(t, west.volumes())
	}
	require.Empty(t, west.check(m).Refusals)
	require.NoError(t, errors.Join(west.create(t.Context(), m), west.part.Activate(t.Context(), m)))
	for n := 0; east.interrupt(n, east.part.Retire, m); n++ {
		require.Less(t, n, 20)
	}
	require.Equal(t, map[string]string{west.part.copyDir("m1", "data"): `copy on "b", Retain`}, west.volumes())
	require.Equal(t, map[string]string{"/disk": `retained on "a", Retain`, east.part.interimDir("m1", "data"): `moved-away on "", Retain`}, east.volumes())

	back, _ := west.plan("m2", "north") // any other cluster
	require.Empty(t, east.check(back).Refusals)
	require.NoError(t, errors.Join(east.create(t.Context(), back), east.part.Activate(t.Context(), back), east.part.Retire(t.Context(), m)))
	require.Equal(t, map[string]string{"/disk": `retained on "a", Retain`, east.part.copyDir("m2", "data"): `copy on "b", Retain`}, east.volumes())
	east.requireNoRecords()
}

func TestAnotherClustersClaimIsNotReplaced(t *testing.T) {
	east, west := newAPI(t, storage(nil)...), newAPI(t, storage(nil)...)
	m, _ := east.plan("m1", "west")
	require.Contains(t, west.check(m).Refusals[0].Reason, "cluster west has a claim data of its own")
	require.ErrorContains(t, west.create(t.Context(), m), "a claim data of its own")
	require.NoError(t, west.part.Discard(t.Context(), m))
	require.Equal(t, "/disk", pathOf(west.bound().volume))
}

func nfs(path string) func(*corev1.PersistentVolumeSpec) {
	return func(s *corev1.PersistentVolumeSpec) {
		s.PersistentVolumeSource = corev1.PersistentVolumeSource{NFS: &corev1.NFSVolumeSource{Server: "nas", Path: path}}
		s.NodeAffinity, s.AccessModes = nil, []corev1.PersistentVolumeAccessMode{corev1.ReadWriteMany}
	}
}

func TestSharedStorageMustBeTheSame(t *testing.T) {
	m, f := newAPI(t, storage(nfs("/a"))...).plan("m1", "west")
	require.Empty(t, f)
	require.False(t, m.Claims[0].Copied)
	require.Empty(t, newAPI(t, storage(nfs("/a"))...).check(m))
	require.Contains(t, newAPI(t, storage(nfs("/b"))...).check(m).Refusals[0].Reason, "same shared storage")
	require.Contains(t, newAPI(t).check(m).Refusals[0].Reason, "cluster west has no bound claim data")
}

func TestReadWriteManyOnOneNodeIsCopied(t *testing.T) {
	m, _ := newAPI(t, storage(func(s *corev1.PersistentVolumeSpec) { s.AccessModes[0] = corev1.ReadWriteMany })...).plan("m1", "east")
	require.True(t, m.Claims[0].Copied)
}

func TestRefusals(t *testing.T) {
	for want, change := range map[string]func(*corev1.PersistentVolumeSpec){
		"claim data is a block volume": func(s *corev1.PersistentVolumeSpec) { s.VolumeMode = new(corev1.PersistentVolumeBlock) },
		"(CSI driver disks.example.com)": func(s *corev1.PersistentVolumeSpec) {
			s.Local, s.CSI = nil, &corev1.CSIPersistentVolumeSource{Driver: "disks.example.com"}
		},
		"(iscsi)": func(s *corev1.PersistentVolumeSpec) { s.Local, s.ISCSI = nil, &corev1.ISCSIPersistentVolumeSource{} },
		"which names no node": func(s *corev1.PersistentVolumeSpec) {
			s.PersistentVolumeSource, s.NodeAffinity = directory("/d", true), nil
		},
		"has no bound claim data": func(s *corev1.PersistentVolumeSpec) { s.ClaimRef.UID = "another" },
	} {
		_, f := newAPI(t, storage(change)...).plan("m1", "east")
		require.Len(t, f.Refusals, 1, want)
		require.Contains(t, f.Refusals[0].Reason, want)
	}
	for want, source := range map[string]corev1.VolumeSource{
		"volume v is the hostPath /etc":          {HostPath: &corev1.HostPathVolumeSource{Path: "/etc"}},
		"volume v is a generic ephemeral volume": {Ephemeral: &corev1.EphemeralVolumeSource{}},
		"volume v is an inline CSI volume":       {CSI: &corev1.CSIVolumeSource{}},
		"volume v is of type image":              {Image: &corev1.ImageVolumeSource{}},
		"volume v is an emptyDir on huge pages":  {EmptyDir: &corev1.EmptyDirVolumeSource{Medium: "HugePages-2Mi"}},
	} {
		a := newAPI(t)
		m, f := a.plan("m1", "west", corev1.Volume{Name: "v", VolumeSource: source})
		require.Contains(t, f.Refusals[0].Reason, want)
		require.Equal(t, f, a.check(m), "the target must not rely on the source")
	}
	_, f := newAPI(t, append(storage(nil), podWith("backup"))...).plan("m1", "east")
	require.Contains(t, f.Refusals[0].Reason, "the pod backup uses it too")
}

func TestTheTargetChecksTheListOfClaims(t *testing.T) {
	for _, change := range []func(*kube.Move){
		func(m *kube.Move) { m.Claims = nil },
		func(m *kube.Move) { m.Claims[0].Name = "other" },
		func(m *kube.Move) { m.Claims[0].Local = nil },
		func(m *kube.Move) {
			m.Claims[0].Name, m.Pod.Spec.Volumes[0].PersistentVolumeClaim.ClaimName = "../x", "../x"
		},
	} {
		m, _ := newAPI(t, storage(nil)...).plan("m1", "west")
		change(&m)
		require.Contains(t, newAPI(t).check(m).Refusals[0].Reason, "doesn't match the pod's volumes")
	}
}
