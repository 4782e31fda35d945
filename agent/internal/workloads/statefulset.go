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
	first, desired, partition := firstOrdinal(spec), or(spec.Replicas, 1), 0
	if rolling := spec.UpdateStrategy.RollingUpdate; rolling != nil {
		partition = or(rolling.Partition, 0)
	}
	w.minReady = spec.MinReadySeconds
	want := func(name string) *corev1.Pod {
		if spec.UpdateStrategy.Type == appsv1.OnDeleteStatefulSetStrategyType || ordinal(name) < first+partition {
			return nil
		}
		return w.memberPod(spec, name)
	}
	slices.SortFunc(w.pods, func(a, b replica) int { return ordinal(b.Name) - ordinal(a.Name) })
	kept, surplus := split(w.pods, func(r replica) bool { return isMember(spec, r.Name) })
	w.compare(kept, want)
	held := w.awaitsClaim(kept, want)
	if !held {
		w.addMembers(spec, kept, first, first+partition)
	}
	w.removeMembers(spec, surplus, countOf(kept, w.available) == desired)
	if w.keep(kept, desired); len(surplus) > 0 {
		w.status.Phase, w.status.Replicas = Progressing, len(w.pods)
	}
	missing := desired - len(kept)
	if ordered(spec) && (len(surplus) > 0 || w.terminating(w.member(first+desired))) {
		missing++
	}
	if !held {
		w.roll(kept, memberLimit(spec), missing, want)
	}
}

func firstOrdinal(spec *appsv1.StatefulSetSpec) int {
	if spec.Ordinals == nil {
		return 0
	}
	return int(spec.Ordinals.Start)
}

// isMember reports whether the pod of that name should stay.
func isMember(spec *appsv1.StatefulSetSpec, name string) bool {
	i := ordinal(name) - firstOrdinal(spec)
	return 0 <= i && i < or(spec.Replicas, 1)
}

func ordered(spec *appsv1.StatefulSetSpec) bool {
	return spec.PodManagementPolicy != appsv1.ParallelPodManagement
}

// memberLimit returns how many members an update may leave unavailable.
func memberLimit(spec *appsv1.StatefulSetSpec) int {
	if rolling := spec.UpdateStrategy.RollingUpdate; rolling != nil && !ordered(spec) {
		return max(1, share(rolling.MaxUnavailable, "1", or(spec.Replicas, 1), false))
	}
	return 1
}

// addMembers creates the missing pods whose turn has come. Below the partition, they get the version of the lowest member.
func (w *workload) addMembers(spec *appsv1.StatefulSetSpec, kept []replica, first, partition int) {
	byOrdinal, exempt := map[int]replica{}, *spec
	for _, r := range kept {
		byOrdinal[ordinal(r.Name)] = r
	}
	if n := len(kept); n > 0 && ordinal(kept[n-1].Name) < partition && w.followsKubernetes() {
		exempt.Template = *templateOf(kept[n-1].Manifest)
	}
	for i := first; i < first+or(spec.Replicas, 1); i++ {
		r, exists := byOrdinal[i]
		if !exists && i < partition {
			w.createMember(&exempt, w.member(i))
		} else if !exists {
			w.createMember(spec, w.member(i))
		}
		waits := r.ready() && !r.current() // to be replaced, which needs all other members
		if ordered(spec) && !w.available(r) && !waits {
			return
		}
	}
}

// removeMembers scales down, from the highest member. whole means that all members that stay are available.
func (w *workload) removeMembers(spec *appsv1.StatefulSetSpec, surplus []replica, whole bool) {
	for i, r := range surplus {
		if ordered(spec) && (i > 0 || w.terminating(w.member(ordinal(r.Name)+1)) || w.followsKubernetes() && w.serves(r) && !whole) {
			return
		}
		w.remove(r, "was scaled down")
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
