package workloads

import (
	"cmp"
	"maps"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

type verb int

const (
	wait    verb = iota
	create       // on node
	replace      // fetch the images to node, then remove the old pod; a create follows
	update       // tie the old pod to the object without a restart
	inspect      // find out for which architectures its images exist
	evict        // remove a finished pod of a Job to make room
)

// A step is the next thing to do for a Pod object.
type step struct {
	verb verb
	why  string // the reason to wait
	node string
	old  state.Pod
}

// A placement is the input for deciding about a Pod object whose pod is missing or out of date.
type placement struct {
	object   state.Object
	manifest *pod.Manifest
	view     state.View
	assumed  state.View // view with the pods that are about to be created
	ready    cluster.Readiness
	measurer *cluster.Measurer
	measured state.Measurements
	noImage  map[string]string // see [state.Request]
	prepared string            // the node that has fetched the images for a replacement, or ""
}

func (p placement) next() step {
	old, placed := p.view.Pod(p.object.QualifiedName())
	if !placed {
		return p.schedule(step{verb: create}, p.formerNode())
	}
	running, unreadable := pod.ParseManifest(old.Manifest) // drops the ignored fields that older agents stored
	switch down := p.ready(old.Node); {
	case old.Deleting:
		return step{why: "the previous pod is being removed from " + old.Node}
	case old.Kubernetes != nil, old.Object.UID != p.object.UID && p.object.Owner.Kind != "":
		return step{why: "another pod has its name: remove that one"}
	case unreadable != nil:
		return step{why: unreadable.Error()}
	case old.Migration != "":
		return step{why: "it is updated when its move has ended"}
	case !p.manifest.NeedsRestart(running) && !p.relabels(old):
		return step{verb: update, old: old}
	case old.Stopped:
		return step{why: "it is stopped, and is replaced after drover pod start"}
	case down != "": // it may still fail over with its memory
		return step{why: "it is replaced when node " + old.Node + " is back: " + down}
	}
	claim := unknownClaim(p.view, p.object.Namespace, &templateOf(old.Manifest).Spec, &templateOf(p.object.Manifest).Spec)
	if why := cmp.Or(claim, awaitedMember(p.view, p.object, p.ready)); why != "" {
		return step{why: why}
	}
	if p.manifest.NodeName() != "" && p.manifest.NodeName() != running.NodeName() {
		return p.schedule(step{verb: replace, old: old}, "")
	}
	return p.schedule(step{verb: replace, old: old}, old.Node)
}

// relabels reports whether a workload's template has other labels than its pod, whose variables may have come from them.
func (p placement) relabels(old state.Pod) bool {
	return p.object.Owner.Kind != "" && p.view.FeatureLevel() >= state.LevelWorkloads &&
		!maps.Equal(essence(old.Manifest).Labels, essence(p.object.Manifest).Labels)
}

// predecessorNode returns the node of an old pod that has the same nodeName and no successor yet, or "". That pod may have moved.
func (p placement) predecessorNode() (node string) {
	if p.object.Owner.Kind != state.ObjectDeployment || p.manifest.NodeName() == "" {
		return ""
	}
	version, waiting := templateOf(p.object.Manifest).Labels[versionLabel], map[string]int{}
	var nodes []string
	for _, o := range p.view.ObjectsOwnedBy(p.object.Owner) {
		other, placed := p.assumed.Pod(o.QualifiedName())
		switch {
		case !placed:
		case p.assumed.PodLabels(other.Name)[versionLabel] == version:
			waiting[other.Node]--
		case slices.Contains(nodes, other.Node):
			waiting[other.Node]++
		case templateOf(other.Manifest).Spec.NodeName == p.manifest.NodeName():
			waiting[other.Node]++
			nodes = append(nodes, other.Node)
		}
	}
	slices.SortStableFunc(nodes, func(a, b string) int { return waiting[b] - waiting[a] })
	return cmp.Or(nodes...)
}

// formerNode returns where a replacement should run, or "". It overrides nodeName, because the old pod may have moved since.
func (p placement) formerNode() string {
	if p.replaces() && p.object.Owner.Kind != state.ObjectDaemonSet {
		return cmp.Or(p.volumeNode(), p.prepared, p.predecessorNode())
	}
	return p.prepared
}

// replaces reports whether the object, or its workload, may have had a pod before.
func (p placement) replaces() bool {
	return p.object.Generation > 1 || p.object.Owner.Kind != "" || p.view.AwaitsReplacement(p.object.QualifiedName())
}

// volumeNode returns the node that has the pod's named volumes, or "".
func (p placement) volumeNode() string {
	for _, name := range p.manifest.Needs().Volumes {
		if volume, ok := p.view.Volume(name); ok {
			return volume.Node
		}
	}
	return ""
}

// schedule completes s with a node: the preferred one if the pod fits there.
func (p placement) schedule(s step, preferred string) step {
	if err := podconfig.Missing(p.view, p.object.Manifest); err != nil {
		return step{why: err.Error()}
	}
	v := p.assumed.WithoutPod(p.object.QualifiedName())
	r := state.Request{Needs: p.manifest.Needs(), Manifest: p.object.Manifest, To: preferred, Ready: p.measurer.ForArrivals(p.ready), Measured: p.measured}
	r.NoImage = p.noImage
	if p.object.Owner.Kind == state.ObjectDaemonSet {
		r.Open, r.Needs.Daemon = p.manifest.NodeName(), true
	} else if s.verb == create && preferred == p.volumeNode() {
		r.Open = preferred // the old pod is gone, and its replacement can't start elsewhere. A drain waits for it
	}
	if preferred != "" {
		if s.node = state.Schedule(v, r).Node; s.node != "" {
			return s
		}
	}
	r.To = p.manifest.NodeName()
	if n, _ := v.Node(preferred); s.verb == create && n.Cordoned && r.To == preferred && r.Open == "" && r.Needs.Pinned == "" {
		r.To = "" // a drain would have moved the old pod despite its nodeName
	}
	if s.verb == create && r.To != "" && p.ready(r.To) != "" && p.manifest.Failover() != state.FailoverNone && p.view.AwaitsReplacement(p.object.QualifiedName()) {
		r.To = "" // and so would a failover
	}
	d := state.Schedule(v, r)
	if s.node = d.Node; s.node != "" {
		return s
	}
	if victim, ok := obstacle(v, r); ok && !victim.Deleting {
		return step{verb: evict, old: victim}
	}
	return step{why: cluster.Unschedulable("", v, r, d).Error()}
}

// obstacle returns a finished pod of a Job whose requests, volumes or ports keep a new pod from being placed. Such pods are only
// kept for their logs.
func obstacle(v state.View, r state.Request) (state.Pod, bool) {
	var done []state.Object
	for _, job := range v.Objects(state.ObjectJob) {
		done = append(done, slices.DeleteFunc(v.ObjectsOwnedBy(job.Key()), func(o state.Object) bool { return !finished(o) })...)
	}
	slices.SortStableFunc(done, func(a, b state.Object) int { return a.Status.Finished.Compare(b.Status.Finished) })
	for _, o := range done {
		if p, ok := v.Pod(o.QualifiedName()); ok && p.Object.UID == o.UID {
			if v = v.WithoutPod(p.Name); state.Schedule(v, r).Node != "" {
				return p, true
			}
		}
	}
	return state.Pod{}, false
}
