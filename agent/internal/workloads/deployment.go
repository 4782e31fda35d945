package workloads

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// Why a pod is removed.
const (
	isSurplus  = "has more pods than it needs"
	isReplaced = "is updated"
)

// A deployment plans for one Deployment.
type deployment struct {
	*workload
	desired            int
	surge, unavailable int
	want               template
	live, lost         []replica // lost pods get substitutes
	slot               int       // where the search for a free name continues
}

func (w *workload) deployment(spec *appsv1.DeploymentSpec) {
	d := deployment{workload: w, desired: or(spec.Replicas, 1)}
	w.minReady, w.status.Desired = spec.MinReadySeconds, d.desired
	d.want = w.versioned(&spec.Template)
	rolling := cmp.Or(spec.Strategy.RollingUpdate, &appsv1.RollingUpdateDeployment{})
	d.surge, d.unavailable = share(rolling.MaxSurge, "25%", d.desired, true), share(rolling.MaxUnavailable, "25%", d.desired, false)
	if d.surge+d.unavailable == 0 || !w.followsKubernetes() {
		d.surge, d.unavailable = 0, 1
	}
	recreate := spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType
	// A pod with a failover policy needs no substitute, and one with volumes can have none until those have failed over.
	d.lost, d.live = split(w.pods, func(r replica) bool {
		stateless := r.pod.Failover == state.FailoverNone && len(r.pod.Needs.Volumes) == 0
		return d.desired > 0 && !recreate && !r.pod.Stopped && (stateless && w.seen.lost(r.pod.Node) || w.leftBehind(r.pod))
	})
	switch {
	case spec.Paused && slices.ContainsFunc(w.pods, replica.isOutdated):
		w.status.Reason = "its update is paused"
		d.hold()
	case w.awaitsClaim(w.pods, d.want):
		d.hold()
	case recreate:
		d.recreate()
	case !w.followsKubernetes(), stopsFirst(d.live, &spec.Template.Spec), d.forgetsMove(spec.Template.Spec.NodeName):
		d.inPlace()
	default:
		d.rollOver()
	}
	w.keep(d.live, d.desired)
	w.watchProgress(spec)
	if was := w.object.Status; w.status.Phase == Ready && (was.Phase != Ready || was.ObservedGeneration != w.object.Generation) &&
		slices.ContainsFunc(w.view.Pods(), func(p state.Pod) bool { return !w.seen.down(p.Node) && d.inTheWay(p) }) {
		w.status.Phase, w.status.Reason = Progressing, "its old pods are being removed" // after apply --wait, only the new version runs
	}
}

// leftBehind reports whether another pod's failover has taken a volume from a pod whose node is still down.
func (w *workload) leftBehind(p state.Pod) bool {
	return p.Deleting && w.seen.down(p.Node) && slices.ContainsFunc(p.Borrowed, func(name string) bool {
		volume, _ := w.view.Volume(name)
		return volume.Node != p.Node
	})
}

// versioned marks the outdated pods, and returns the template for new ones. They get the label of the pods that are up to date.
func (w *workload) versioned(t *corev1.PodTemplateSpec) template {
	want := func(name string) *corev1.Pod { return w.newPod(t, name) }
	if w.followsKubernetes() && t.Labels[versionLabel] == "" {
		metav1.SetMetaDataLabel(&t.ObjectMeta, versionLabel, fmt.Sprintf("%.5x", sha256.Sum256(w.encode(want("")))))
	}
	w.compare(w.pods, want)
	if _, fresh := split(w.pods, replica.isOutdated); len(fresh) > 0 {
		t.Labels = templateOf(fresh[0].Manifest).Labels
	}
	return want
}

// forgetsMove reports whether an old pod that has left its nodeName could be removed before its successor is placed. That would
// then go to the node that was drained or lost.
func (d *deployment) forgetsMove(nodeName string) bool {
	return nodeName != "" && d.unavailable > 0 && slices.ContainsFunc(d.live, func(r replica) bool { return r.outdated && r.placed() && r.pod.Node != nodeName })
}

// rollOver starts new pods beside the old ones, and removes those as their successors become available.
func (d *deployment) rollOver() {
	old, fresh := split(d.live, replica.isOutdated)
	// A stopped pod keeps its files until it is started, and takes no other pod's place.
	stopped, old := split(old, func(r replica) bool { return r.pod.Stopped })
	d.trim(stopped, d.desired, isSurplus)
	desired, least, most := d.desired, d.desired-d.unavailable, d.desired+d.surge

	needed := max(0, least-countOf(fresh, d.available))
	old = d.trim(old, needed, isReplaced)
	fresh = d.trim(fresh, min(desired, most-min(len(old), needed)), isSurplus)
	free := most - len(old) - len(fresh)
	lost, lostFresh := split(d.lost, replica.isOutdated)
	if len(fresh) < desired || len(lost) > 0 { // the new version may never work, so the old one makes up for losses and for scaling
		free -= d.addOld(slices.Concat(lost, old), min(free, least-len(old)-countOf(slices.Concat(fresh, lostFresh), d.works)))
	}
	d.add(min(free, desired-len(fresh)), d.want)
	if needed == 0 {
		d.trim(lost, 0, isReplaced)
	}
	d.live = slices.Concat(fresh, old)
	if i := slices.IndexFunc(fresh, func(r replica) bool { return strings.Contains(r.Status.Reason, "no node fits") }); i >= 0 && len(old) > 0 && d.unavailable == 0 {
		d.status.Reason = "pod " + fresh[i].QualifiedName() + " has to start beside the old pods, unless you set maxUnavailable: " + fresh[i].Status.Reason
	}
}

// inPlace stops each old pod before its successor starts with the same name, address and volumes.
func (d *deployment) inPlace() {
	d.live = d.trim(d.live, d.desired, isSurplus)
	d.add(d.desired-len(d.live), d.want)
	// A pod that has never had a node may be waiting for the port or the claim of one that is outdated.
	exclusive := d.followsKubernetes() && !d.sharesClaims()
	started := slices.DeleteFunc(slices.Clone(d.live), func(r replica) bool {
		return exclusive && !r.outdated && !r.placed() && r.Status.Phase == Waiting && !d.view.AwaitsReplacement(r.QualifiedName())
	})
	d.roll(started, max(1, d.unavailable), max(0, d.desired-len(d.live)), d.want)
}

// sharesClaims reports whether old and new pods have claims, and can run side by side all the same.
func (d *deployment) sharesClaims() bool {
	next := d.want(d.prefix() + "0")
	m, err := pod.ParseManifest(d.encode(next))
	if err != nil || m.Standby() != nil || slices.ContainsFunc(d.live, func(r replica) bool { return r.pod.Standby != nil }) {
		return false
	}
	needs := m.Needs()
	return len(needs.Volumes) > 0 && len(needs.HostPorts) == 0 &&
		!slices.ContainsFunc(needs.Volumes, func(name string) bool { return !d.view.Shareable(d.object.Namespace, name) })
}

func (d *deployment) recreate() {
	switch outdated, _ := split(d.live, replica.isOutdated); {
	case len(outdated) > 0 && (d.desired != 1 || len(d.live) > 1):
		for _, r := range outdated {
			d.remove(r, "is recreated")
		}
	case (len(d.live) < d.desired || len(outdated) > 0) && slices.ContainsFunc(d.view.Pods(), d.inTheWay):
		d.status.Reason = "its old pods are being removed"
	default:
		d.inPlace() // a single pod keeps its address
	}
}

// inTheWay reports whether p is an outdated pod that is being removed.
func (d *deployment) inTheWay(p state.Pod) bool {
	if !d.leaving(p) {
		return false
	}
	left := []replica{{Object: state.Object{Name: templateOf(p.Manifest).Name, Manifest: p.Manifest}}}
	d.compare(left, d.want)
	return left[0].outdated
}

// hold only scales a Deployment whose update must not go on.
func (d *deployment) hold() {
	most := d.desired
	if most > 0 && countOf(d.live, replica.isOutdated) < len(d.live) {
		most += d.surge
	}
	if d.live = d.trim(d.live, most, isSurplus); d.followsKubernetes() {
		old, _ := split(slices.Concat(d.live, d.lost), replica.isOutdated)
		d.addOld(old, d.desired-len(d.live))
	}
}

// works reports whether a pod is ready, or was until its node was lost.
func (d *deployment) works(r replica) bool { return d.view.PodReady(r.pod.UID) }

// addOld creates n pods like the first of the old ones that works. It returns how many it has created.
func (d *deployment) addOld(old []replica, n int) int {
	i := slices.IndexFunc(old, d.works)
	if i < 0 || n <= 0 {
		return 0
	}
	t := templateOf(old[i].pod.Manifest)
	d.add(n, func(name string) *corev1.Pod { return d.newPod(t, name) })
	return n
}

func (d *deployment) add(n int, want template) {
	for ; n > 0; d.slot++ {
		if name := fmt.Sprintf("%s%d", d.prefix(), d.slot); !d.taken(name) {
			d.create(want(name))
			n--
		}
	}
}

// prefix begins the names of a Deployment's or Job's pods. Names are not random, so that two leaders can't both add a missing pod.
func (w *workload) prefix() string {
	sum := sha256.Sum256([]byte(w.object.UID))
	return fmt.Sprintf("%s-%x-", w.object.Name, sum[:2])
}

// leaving reports whether p is a pod of this workload that is being removed.
func (w *workload) leaving(p state.Pod) bool {
	return p.Deleting && strings.HasPrefix(p.Name, w.prefix())
}
