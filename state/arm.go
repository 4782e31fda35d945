package state

import (
	"slices"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

const earlyHandover = "an early hand-over"

// Arm lets the target resume the pod as soon as the source has handed it over, without waiting for [Activate]. The target proposes it
// before the freeze. Owner, epoch and routes stay as they are.
//
// From then on the state can't tell whether the pod runs at the target. So an [Abort] wins only if it promises that the pod has not
// been handed over, and the loss of the source frees nothing. For a pod that needs a lease, Arm counts only under the lease in which it
// was answered. It arms all members of a group. It is idempotent.
type Arm struct {
	Migration string `json:"migration"`
	// Node is the proposer. It must be the migration's target.
	Node string `json:"node"`
}

// Kind implements [Command].
func (Arm) Kind() Kind { return KindArm }

func (Arm) requires() (FeatureLevel, string) { return LevelHandover, earlyHandover }

func (c Arm) apply(m *Machine) Result {
	g, reason := m.migrationTo(c.Migration, c.Node)
	if reason != "" {
		return refused("%s", reason)
	}
	if g.Phase != Reserved || !g.TargetLost.IsZero() {
		return m.refuse(g.Pod, g.ID, "%s is decided", g)
	}
	if !m.View().CanArm(g) {
		return m.refuse(g.Pod, g.ID, "%s can't be armed", g)
	}
	m.changeTogether(g, func(g *Migration) { g.Armed = true })
	return m.succeed(g.Pod, g.ID)
}

// MayRunAtTarget reports whether the target may run the pod although the migration is not activated.
func (g Migration) MayRunAtTarget() bool {
	return g.Phase == Reserved && g.Armed && g.TargetLost.IsZero()
}

// CanArm reports whether a migration may be armed. The members of a group must have the same ends, which then see all hand-overs. Either
// all or none must need a lease, because the loss of the target takes them back together.
func (v View) CanArm(g Migration) bool {
	leased := table.At(v.t.pods, g.Pod).NeedsLease()
	return !slices.ContainsFunc(v.decidedWith(g), func(other Migration) bool {
		return !other.Armable || other.Source != g.Source || other.Target != g.Target || table.At(v.t.pods, other.Pod).NeedsLease() != leased
	})
}

// decidedWith returns a migration, or all of its group. A member that has not joined is the zero value.
func (v View) decidedWith(g Migration) (all []Migration) {
	group, ok := v.Group(g.Group)
	if !ok {
		return []Migration{g}
	}
	for _, member := range group.Members {
		all = append(all, table.At(v.t.migrations, member.Migration))
	}
	return all
}

func (m *Machine) changeTogether(g Migration, change func(*Migration)) {
	for _, g := range m.View().decidedWith(g) {
		change(&g)
		m.putMigration(g)
	}
}

// recall asks the target of an armed migration to abort it, unless it has taken the pod.
func (m *Machine) recall(g Migration, reason string) {
	if !g.Recalled {
		m.changeTogether(g, func(g *Migration) { g.Recalled, g.Reason = true, clip(reason, maxReason) })
	}
}

// Disarm records that the target of an armed migration does not run the pod, and never will again. It may have run it. The source then
// ends the migration with an [Abort], since only it knows whether it has handed the pod over. Disarm covers all members of a group. It
// is idempotent.
//
// The target proposes it after a reboot. The leader proposes it when the target's lease has expired, as it does a [Failover].
type Disarm struct {
	Migration string `json:"migration"`
	// Node is the target, if that is the proposer. Otherwise Term is the leader's, see [Reign].
	Node   string    `json:"node,omitempty"`
	Term   uint64    `json:"term,omitempty"`
	At     time.Time `json:"at"`
	Reason string    `json:"reason"`
}

// Kind implements [Command].
func (Disarm) Kind() Kind { return KindDisarm }

func (Disarm) requires() (FeatureLevel, string) { return LevelHandover, earlyHandover }

func (c Disarm) apply(m *Machine) Result {
	g, ok := table.Get(m.t.migrations, c.Migration)
	switch {
	case !ok:
		return refused("there is no migration %.64q", c.Migration)
	case g.Phase != Reserved || !g.Armed:
		return m.refuse(g.Pod, g.ID, "%s is not armed", g)
	case !encodable(c.At) || c.At.IsZero():
		return m.refuse(g.Pod, g.ID, "the time at which %s is disarmed is missing, or not within the years 0 to 9999", g)
	case c.Node != "" && c.Node != g.Target:
		return m.refuse(g.Pod, g.ID, "%s is not to %s", g, c.Node)
	case c.Node == "":
		if reason := m.checkFailover(table.At(m.t.pods, g.Pod), c.Term, c.At); reason != "" {
			return m.refuse(g.Pod, g.ID, "%s", reason)
		}
	}
	m.disarm(g, c.At, c.Reason)
	return m.succeed(g.Pod, g.ID)
}

func (m *Machine) disarm(g Migration, at time.Time, reason string) {
	if !g.TargetLost.IsZero() {
		return
	}
	m.changeTogether(g, func(g *Migration) { g.TargetLost, g.Reason = canonicalTime(at), clip(reason, maxReason) })
	if group, ok := m.View().Group(g.Group); ok { // from here on each member ends by itself
		group.Phase, group.Reason = Aborted, clip(reason, maxReason)
		m.putGroup(group)
	}
}

// revive gives a pod back to the frozen copy on its source, after it may have run on a target that is lost.
func (m *Machine) revive(g Migration) {
	pod := table.At(m.t.pods, g.Pod)
	pod.Node = g.Target
	m.finish(g, FailedOver, g.Reason)
	if table.Has(m.t.nodes, g.Target) {
		m.keepLeftFiles(pod, g.Source, g.TargetLost)
	}
	m.restart(pod, g.Source, g.Epoch+1, Origin{From: g.Target, Kind: OriginFrozen, Move: g.ID, At: g.TargetLost, Reason: g.Reason})
}
