package state

import (
	"cmp"

	"github.com/drover-mesh/drover/state/internal/table"
)

// Reserve opens a migration. It locks the pod against other migrations, and doesn't change the owner. It is refused if the target
// is cordoned or lacks capacity, or if anti-affinity forbids it. It is idempotent.
type Reserve struct {
	// Migration is the new migration's ID, which must never be reused.
	Migration string `json:"migration"`
	Pod       string `json:"pod"`
	Source    string `json:"source"`
	Target    string `json:"target"`
	// Epoch is the pod's expected epoch, or 0 for any. It stops a delayed Reserve from locking a pod that has left and come back.
	Epoch uint64 `json:"epoch,omitempty"`
	// Group is the ID of the [Group] that the migration joins, or "".
	Group string `json:"group,omitempty"`
	// Armable means that both ends keep track of the hand-over, and say in each [Abort] whether it has happened. See [Arm].
	Armable bool `json:"armable,omitempty"`
}

// Kind implements [Command].
func (Reserve) Kind() Kind { return KindReserve }

func (c Reserve) requires() (FeatureLevel, string) {
	if c.Armable {
		return LevelHandover, earlyHandover
	}
	return groupLevel(c.Group != "")
}

func (c Reserve) apply(m *Machine) Result {
	if reason := checkName("ID of the migration", c.Migration); reason != "" {
		return refused("%s", reason)
	}
	if g, ok := table.Get(m.t.migrations, c.Migration); ok {
		return c.repeat(m, g)
	}
	pod, ok := table.Get(m.t.pods, c.Pod)
	if !ok {
		return refused("%s", unknownPod(c.Pod))
	}
	switch {
	case pod.Migration != "":
		return m.refuse(pod.Name, pod.Migration, "pod %s is moving already: %s", pod.Name, table.At(m.t.migrations, pod.Migration))
	case pod.Deleting:
		return m.refuse(pod.Name, "", "pod %s is being removed", pod.Name)
	case pod.Stopped:
		return m.refuse(pod.Name, "", "pod %s is stopped: start it first", pod.Name)
	case pod.Node != c.Source:
		return m.refuse(pod.Name, "", "pod %s is at %s, not at %s", pod.Name, pod.Node, c.Source)
	case c.Epoch != 0 && pod.Epoch != c.Epoch:
		return m.refuse(pod.Name, "", "pod %s is at %s in epoch %d, not %d", pod.Name, pod.Node, pod.Epoch, c.Epoch)
	case c.Target == c.Source:
		return m.refuse(pod.Name, "", "pod %s is at %s already", pod.Name, c.Target)
	case pod.Needs.Pinned != "":
		return m.refuse(pod.Name, "", "pod %s can't leave %s: %s", pod.Name, pod.Node, pod.Needs.Pinned)
	}
	v := m.View()
	group, _ := v.Group(c.Group)
	if reason := cmp.Or(v.Closed(c.Target, pod.UID, pod.held()), v.checkAntiAffinity(pod, c.Target), v.checkCompany(pod, c.Target, group)); reason != "" {
		return m.refuse(pod.Name, "", "%s", reason)
	}
	if reason := m.joinGroup(c); reason != "" {
		return m.refuse(pod.Name, "", "%s", reason)
	}
	m.putMigration(Migration{
		ID: c.Migration, Pod: pod.Name, UID: pod.UID, Source: c.Source, Target: c.Target, Group: c.Group, Armable: c.Armable,
		Epoch: pod.Epoch + 1, Phase: Reserved, Drain: table.At(m.t.nodes, c.Source).Cordoned,
	})
	pod.Migration = c.Migration
	m.putPod(pod)
	return m.succeed(pod.Name, c.Migration)
}

// repeat answers a Reserve whose ID is known: a duplicate, or one that arrived after its Abort.
func (c Reserve) repeat(m *Machine, g Migration) Result {
	switch {
	case g.Phase == Aborted:
		return m.refuse(g.Pod, g.ID, "migration %s was aborted: %s", g.ID, g.Reason)
	case g.Pod != c.Pod || g.Source != c.Source || g.Target != c.Target:
		return m.refuse(g.Pod, g.ID, "there is another migration with this ID: %s, of pod %s", g, g.Pod)
	case !g.Phase.Open():
		return m.refuse(g.Pod, g.ID, "%s is over: %s", g, g.Phase)
	}
	return m.succeed(g.Pod, g.ID)
}
