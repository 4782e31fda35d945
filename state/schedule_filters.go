package state

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A filter tells the user why a pod can't run on a node with that allocation. It returns nil if the pod can.
type filter func(s scheduler, n Node, taken Allocation) (reasons []string)

// filters returns all filters, in the order in which their reasons are shown.
func filters() []filter {
	return []filter{
		notExcluded, ready, sameKind, accepted, uncordoned, selected, tolerated, unpinned, besideVolumes, noSpareCopy, freePorts,
		enoughCapacity, hasImages, sameArch, sameFlags, sameCRIU,
	}
}

func notExcluded(s scheduler, n Node, _ Allocation) []string {
	if n.Name == s.from.Name {
		return []string{"the pod is there"}
	}
	if why, excluded := s.Exclude[n.Name]; excluded {
		return []string{why}
	}
	return nil
}

func ready(s scheduler, n Node, _ Allocation) []string {
	if s.Ready == nil {
		return nil
	}
	if why := s.Ready(n.Name); why != "" {
		return []string{why}
	}
	return nil
}

func sameKind(s scheduler, n Node, _ Allocation) []string {
	if why := n.wrongKind(s.Pod != nil && s.Pod.Kubernetes != nil); why != "" {
		return []string{why}
	}
	if n.Kubernetes == nil && table.At(s.view.t.enrolments, n.Name).Cluster != "" {
		return []string{"it has not joined its Kubernetes cluster yet"}
	}
	return nil
}

func uncordoned(s scheduler, n Node, _ Allocation) []string {
	if n.Cordoned && n.Name != s.Open && !s.Needs.Daemon {
		return []string{"it is cordoned"}
	}
	return nil
}

func tolerated(s scheduler, n Node, _ Allocation) []string { return n.untolerated(s.Needs, NoSchedule) }

func selected(s scheduler, n Node, _ Allocation) []string { return n.unselected(s.Needs) }

// unselected returns why a pod's node selector or required node affinity excludes the node.
func (n Node) unselected(needs Needs) (reasons []string) {
	if len(needs.Selector) == 0 && needs.Placement == nil {
		return nil
	}
	labels := n.Labels()
	for _, key := range slices.Sorted(maps.Keys(needs.Selector)) {
		want := needs.Selector[key]
		switch has, ok := labels[key]; {
		case !ok:
			reasons = append(reasons, fmt.Sprintf("it lacks the label %s=%s", key, want))
		case has != want:
			reasons = append(reasons, fmt.Sprintf("its label %s is %s, not %s", key, has, want))
		}
	}
	return append(reasons, needs.placement().unmetAffinity(labels)...)
}

func unpinned(s scheduler, n Node, _ Allocation) []string {
	if s.Pod != nil && s.Needs.Pinned != "" && n.Name != s.Pod.Node {
		return []string{fmt.Sprintf("the pod can't leave %s: %s", s.Pod.Node, s.Needs.Pinned)}
	}
	return nil
}

// besideVolumes keeps a new pod on the node that has its volumes. A moving pod takes its volumes along.
func besideVolumes(s scheduler, n Node, _ Allocation) (reasons []string) {
	for _, name := range s.Needs.Volumes {
		volume, ok := s.view.Volume(name)
		switch {
		case !ok || s.Pod != nil && (volume.Pod == s.uid() || s.view.t.level >= LevelWorkloads):
		case volume.Pod != "" && s.view.t.level < LevelWorkloads:
			reasons = append(reasons, fmt.Sprintf("volume %s is used by another pod", name))
		case volume.Node != n.Name:
			reasons = append(reasons, fmt.Sprintf("volume %s is at %s", name, volume.Node))
		}
	}
	if s.Pod == nil && len(reasons) == 0 {
		if why := s.view.checkSharing(Pod{Manifest: s.Manifest, Needs: s.Needs, Node: n.Name}); why != "" {
			return []string{why}
		}
	}
	return reasons
}

func noSpareCopy(s scheduler, n Node, _ Allocation) []string {
	if why := s.view.checkSpareCopies(n.Name, s.uid(), s.Needs.Volumes); why != "" {
		return []string{why}
	}
	return nil
}

func freePorts(s scheduler, n Node, _ Allocation) []string {
	if s.Pod != nil { // a pod that moves keeps its host ports
		return nil
	}
	return s.view.portConflicts(s.Needs, n.Name)
}

func enoughCapacity(s scheduler, n Node, taken Allocation) []string {
	if lack := n.shortage(taken.Requested, s.Needs); lack != "" {
		return []string{lack}
	}
	return nil
}

func hasImages(s scheduler, n Node, _ Allocation) []string {
	if why, lacks := s.NoImage[n.Arch]; lacks {
		return []string{why}
	}
	return nil
}

// A running process detected its CPU's features at start and keeps using them, so the target must be compatible.

func sameArch(s scheduler, n Node, _ Allocation) []string {
	if n.Name != s.from.Name && s.from.Arch != "" && n.Arch != s.from.Arch {
		return []string{fmt.Sprintf("it is %s, and the pod runs on %s", n.Arch, s.from.Arch)}
	}
	return nil
}

// shownFlags is how many missing CPU flags are named.
const shownFlags = 6

func sameFlags(s scheduler, n Node, _ Allocation) []string {
	if s.Fresh || len(n.CPUFlags) == 0 || n.Arch != s.from.Arch { // unknown or irrelevant
		return nil
	}
	const kernelTimer = "evtstrm" // arm64 lists it as a feature, but no program uses it
	missing := slices.DeleteFunc(slices.Clone(s.from.CPUFlags), func(f string) bool { return f == kernelTimer || slices.Contains(n.CPUFlags, f) })
	if len(missing) == 0 {
		return nil
	}
	named := strings.Join(missing[:min(len(missing), shownFlags)], ", ")
	if len(missing) > shownFlags {
		named += fmt.Sprintf(" and %d more", len(missing)-shownFlags)
	}
	return []string{fmt.Sprintf("its CPU lacks features that %s has: %s", s.from.Name, named)}
}

func sameCRIU(s scheduler, n Node, _ Allocation) []string {
	if !s.Fresh && s.from.CRIU != "" && n.CRIU != "" && olderVersion(n.CRIU, s.from.CRIU) {
		return []string{fmt.Sprintf("its CRIU %s is older than the %s of %s", n.CRIU, s.from.CRIU, s.from.Name)}
	}
	return nil
}

// olderVersion compares dotted version numbers.
func olderVersion(a, b string) bool { return slices.Compare(numbers(a), numbers(b)) < 0 }

func numbers(version string) (parts []int) {
	for part := range strings.SplitSeq(version, ".") {
		n, _ := strconv.Atoi(part) // anything else counts as 0
		parts = append(parts, n)
	}
	return parts
}
