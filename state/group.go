package state

import (
	"fmt"
	"slices"

	"github.com/drover-mesh/drover/state/internal/table"
)

const (
	// MaxGroup is the most pods that move as one group.
	MaxGroup = 32
	// keptGroups is how many groups the state holds, open or decided.
	keptGroups = 64
)

// A Group is the one record that decides the migrations of several pods. It is Reserved until either one log entry activates them
// all, or any of them is aborted, which aborts them all. After that each migration ends by itself.
type Group struct {
	ID      string        `json:"id"`
	Members []GroupMember `json:"members"`
	// Phase is Reserved, Activated or Aborted.
	Phase MigrationPhase `json:"phase"`
	// Reason tells the user why the group was aborted.
	Reason string `json:"reason,omitempty"`
}

// A GroupMember is one pod of a group.
type GroupMember struct {
	Pod string `json:"pod"`
	// Migration is "" until the pod's Reserve.
	Migration string      `json:"migration,omitempty"`
	Stage     MemberStage `json:"stage,omitempty"`
}

// A MemberStage says how far the migration of a group's member has got. It only grows.
type MemberStage uint8

// The stages. The source reports all but the last.
const (
	MemberReserved MemberStage = iota + 1
	// MemberCopied: pre-copy has converged.
	MemberCopied
	// MemberStaged: the target also has the Pod object that a kubelet's pod needs.
	MemberStaged
	// MemberReady: CRIU has started at both ends, so the pod can be frozen at once.
	MemberReady
	// MemberVerified: the target has all of the frozen pod.
	MemberVerified
)

// Behind returns the pods that have not reached a stage.
func (g Group) Behind(stage MemberStage) (pods []string) {
	for _, member := range g.Members {
		if member.Stage < stage {
			pods = append(pods, member.Pod)
		}
	}
	return pods
}

// indexOf returns the position of a pod among the members, or -1.
func (g Group) indexOf(pod string) int {
	return slices.IndexFunc(g.Members, func(member GroupMember) bool { return member.Pod == pod })
}

// with returns a copy in which one member is replaced.
func (g Group) with(member GroupMember) Group {
	g.Members = slices.Clone(g.Members)
	g.Members[g.indexOf(member.Pod)] = member
	return g
}

// inUse reports whether a migration waits for the group's decision.
func (g Group) inUse() bool {
	return g.Phase == Reserved && len(g.Behind(MemberReserved)) < len(g.Members)
}

// Group returns an open or recently decided group. Its Members must not be modified.
func (v View) Group(id string) (Group, bool) {
	for _, g := range v.t.groups {
		if g.ID == id {
			return g, true
		}
	}
	return Group{}, false
}

// putGroup stores a group as the newest.
func (m *Machine) putGroup(g Group) {
	m.dropGroup(g.ID)
	m.t.groups = append(m.t.groups, g)
}

func (m *Machine) dropGroup(id string) {
	m.t.groups = slices.DeleteFunc(slices.Clone(m.t.groups), func(g Group) bool { return g.ID == id })
}

// groupLevel returns the feature level for a command that may name a group.
func groupLevel(grouped bool) (FeatureLevel, string) {
	if !grouped {
		return LevelBase, ""
	}
	return LevelPlacement, "moving pods as a group"
}

// CreateGroup opens a group. It locks nothing: each pod joins with its [Reserve]. A kubelet's pod need not be adopted yet. It is
// idempotent.
type CreateGroup struct {
	// Group is the new group's ID, which must never be reused.
	Group string   `json:"group"`
	Pods  []string `json:"pods"`
}

// Kind implements [Command].
func (CreateGroup) Kind() Kind { return KindCreateGroup }

func (CreateGroup) requires() (FeatureLevel, string) { return groupLevel(true) }

func (c CreateGroup) apply(m *Machine) Result {
	if reason := checkName("ID of the group", c.Group); reason != "" {
		return refused("%s", reason)
	}
	if len(c.Pods) < 2 || len(c.Pods) > MaxGroup {
		return refused("a group has 2 to %d pods, not %d", MaxGroup, len(c.Pods))
	}
	if g, ok := m.View().Group(c.Group); ok {
		if !slices.EqualFunc(g.Members, c.Pods, func(member GroupMember, pod string) bool { return member.Pod == pod }) {
			return refused("there is another group with the ID %s", g.ID)
		}
		return Result{OK: true}
	}
	g := Group{ID: c.Group, Phase: Reserved}
	for _, pod := range c.Pods {
		if reason := checkName("name of the pod", pod); reason != "" {
			return refused("%s", reason)
		}
		if g.indexOf(pod) >= 0 {
			return refused("pod %s is in the group twice", pod)
		}
		g.Members = append(g.Members, GroupMember{Pod: pod})
	}
	if len(m.t.groups) >= keptGroups {
		oldest := slices.IndexFunc(m.t.groups, func(g Group) bool { return !g.inUse() })
		if oldest < 0 {
			return refused("%d groups are moving, which is the limit", keptGroups).withHint("try again when one has ended")
		}
		m.dropGroup(m.t.groups[oldest].ID)
	}
	m.putGroup(g)
	return Result{OK: true}
}

// joinGroup enters a new migration in its group, if it has one, or returns why it can't.
func (m *Machine) joinGroup(c Reserve) (reason string) {
	g, _ := m.View().Group(c.Group)
	switch i := g.indexOf(c.Pod); {
	case c.Group == "":
	case i < 0:
		return fmt.Sprintf("there is no group %.64q with pod %s", c.Group, c.Pod)
	case g.Phase == Aborted:
		return fmt.Sprintf("group %s was aborted: %s", g.ID, g.Reason)
	case g.Members[i].Migration != "":
		return fmt.Sprintf("pod %s has joined group %s already", c.Pod, g.ID)
	default:
		m.putGroup(g.with(GroupMember{Pod: c.Pod, Migration: c.Migration, Stage: MemberReserved}))
	}
	return ""
}

// AdvanceMember reports the stage of a group's member. The report that makes all members [MemberVerified] is the group's Activate.
// It succeeds while the migration is open: the phase in the result tells whether the target owns the pod. It is idempotent.
type AdvanceMember struct {
	Migration string `json:"migration"`
	// Node is the proposer: the migration's target for MemberVerified, and else its source.
	Node  string      `json:"node"`
	Stage MemberStage `json:"stage"`
}

// Kind implements [Command].
func (AdvanceMember) Kind() Kind { return KindAdvanceMember }

func (AdvanceMember) requires() (FeatureLevel, string) { return groupLevel(true) }

func (c AdvanceMember) apply(m *Machine) Result {
	move := table.At(m.t.migrations, c.Migration)
	reporter := move.Source
	if c.Stage == MemberVerified {
		reporter = move.Target
	}
	switch {
	case move.Group == "":
		return refused("no group has a migration %.64q", c.Migration)
	case c.Node != reporter || c.Stage > MemberVerified:
		return refused("%.64q can't report stage %d of %s", c.Node, c.Stage, move)
	case !move.Phase.Open():
		return m.refuse(move.Pod, move.ID, "%s is over: %s: %s", move, move.Phase, move.Reason)
	}
	g, _ := m.View().Group(move.Group)
	if g.Phase == Reserved && move.Phase == Reserved && slices.Contains(g.Behind(c.Stage), move.Pod) {
		g = g.with(GroupMember{Pod: move.Pod, Migration: move.ID, Stage: c.Stage})
		if len(g.Behind(MemberVerified)) == 0 {
			g.Phase = Activated
			for _, member := range g.Members {
				m.activate(table.At(m.t.migrations, member.Migration))
			}
		}
		m.putGroup(g)
	}
	return m.succeed(move.Pod, move.ID)
}

// AbortGroup aborts all migrations of a group, including those whose Reserve has not arrived. It is refused once the group is
// activated, and only recalls an armed one, see [Abort]. It is idempotent.
type AbortGroup struct {
	Group  string `json:"group"`
	Reason string `json:"reason"`
}

// Kind implements [Command].
func (AbortGroup) Kind() Kind { return KindAbortGroup }

func (AbortGroup) requires() (FeatureLevel, string) { return groupLevel(true) }

func (c AbortGroup) apply(m *Machine) Result {
	switch g, ok := m.View().Group(c.Group); {
	case !ok:
		return refused("there is no group %.64q", c.Group)
	case g.Phase == Activated:
		return refused("group %s can't be aborted: it was activated", g.ID)
	case table.At(m.t.migrations, g.Members[0].Migration).MayRunAtTarget():
		m.recall(table.At(m.t.migrations, g.Members[0].Migration), c.Reason)
		return Result{OK: true}
	}
	m.abortGroup(c.Group, c.Reason)
	return Result{OK: true}
}

// abortGroup aborts a group, if it exists and is undecided.
func (m *Machine) abortGroup(id, reason string) {
	g, _ := m.View().Group(id)
	if g.Phase != Reserved {
		return
	}
	g.Phase, g.Reason = Aborted, clip(reason, maxReason)
	m.putGroup(g)
	for _, member := range g.Members {
		if move := table.At(m.t.migrations, member.Migration); move.Phase == Reserved {
			m.abort(move, "its group was aborted: "+g.Reason)
		}
	}
}
