package workloads

import (
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/state"
)

func (w *workload) statefulSet(spec *appsv1.StatefulSetSpec) {
	first, desired, partition := 0, or(spec.Replicas, 1), 0
	if spec.Ordinals != nil {
		first = int(spec.Ordinals.Start)
	}
	if rolling := spec.UpdateStrategy.RollingUpdate; rolling != nil {
		partition = or(rolling.Partition, 0)
	}
	ordered := spec.PodManagementPolicy != appsv1.ParallelPodManagement
	slices.SortFunc(w.pods, func(a, b replica) int { return ordinal(b.Name) - ordinal(a.Name) })
	var kept []replica
	byOrdinal, removing := map[int]replica{}, false
	for _, r := range w.pods {
		i := ordinal(r.Name)
		if first <= i && i < first+desired {
			kept, byOrdinal[i] = append(kept, r), r
			continue
		}
		if !ordered || !removing && !w.terminating(w.member(i+1)) {
			w.remove(r, "was scaled down")
		}
		removing = true
	}
	complete := true // no pod is missing whose turn has come
	for i := first; i < first+desired; i++ {
		r, ok := byOrdinal[i]
		if !ok {
			w.createMember(spec, w.member(i))
			complete = false
		}
		if ordered && !w.available(r, spec.MinReadySeconds) {
			break
		}
	}
	want := func(name string) *corev1.Pod {
		if spec.UpdateStrategy.Type == appsv1.OnDeleteStatefulSetStrategyType || ordinal(name) < first+partition {
			return nil
		}
		return w.memberPod(spec, name)
	}
	w.count(kept, desired, want)
	if complete {
		w.roll(kept, spec.MinReadySeconds, want)
	}
}

func (w *workload) member(i int) string { return w.object.Name + "-" + strconv.Itoa(i) }

// ordinal returns the number at the end of a name that this package has made.
func ordinal(name string) int {
	i, _ := strconv.Atoi(name[strings.LastIndexByte(name, '-')+1:])
	return i
}

// createMember creates a pod and its claims. The claims have no owner, so they outlive the StatefulSet.
func (w *workload) createMember(spec *appsv1.StatefulSetSpec, name string) {
	for _, t := range spec.VolumeClaimTemplates {
		if claim := t.Name + "-" + name; !w.exists(state.ObjectClaim, claim) {
			w.put(state.Object{Kind: state.ObjectClaim}, &corev1.PersistentVolumeClaim{
				TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: string(state.ObjectClaim)},
				ObjectMeta: metav1.ObjectMeta{Name: claim, Namespace: w.object.Namespace, Labels: t.Labels, Annotations: t.Annotations},
				Spec:       t.Spec,
			})
		}
	}
	w.create(w.memberPod(spec, name))
}

func (w *workload) memberPod(spec *appsv1.StatefulSetSpec, name string) *corev1.Pod {
	p := w.newPod(&spec.Template, name)
	p.Spec.Hostname, p.Spec.Subdomain = "", spec.ServiceName // the host name defaults to the pod's name
	metav1.SetMetaDataLabel(&p.ObjectMeta, appsv1.StatefulSetPodNameLabel, name)
	metav1.SetMetaDataLabel(&p.ObjectMeta, appsv1.PodIndexLabel, strconv.Itoa(ordinal(name)))
	for _, t := range spec.VolumeClaimTemplates {
		p.Spec.Volumes = append(slices.DeleteFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == t.Name }), corev1.Volume{
			Name:         t.Name,
			VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: t.Name + "-" + name}},
		})
	}
	return p
}
