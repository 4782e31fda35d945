package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A TaintEffect says what a taint does to pods that don't tolerate it.
type TaintEffect string

// The effects. Neither evicts a pod.
const (
	NoSchedule       TaintEffect = "NoSchedule"
	PreferNoSchedule TaintEffect = "PreferNoSchedule"
)

// maxTaints is the limit per node.
const maxTaints = 64

// A Taint keeps pods off a node unless they tolerate it. A node has at most one for each key and effect.
type Taint struct {
	Key    string      `json:"key,omitempty"`
	Value  string      `json:"value,omitempty"`
	Effect TaintEffect `json:"effect,omitempty"`
}

// ParseTaint reads KEY[=VALUE][:EFFECT].
func ParseTaint(text string) (Taint, error) {
	label, effect, _ := strings.Cut(text, ":")
	key, value, _ := strings.Cut(label, "=")
	t := Taint{Key: key, Value: value, Effect: TaintEffect(effect)}
	return t, t.validate()
}

// String returns the form that [ParseTaint] reads.
func (t Taint) String() string {
	return strings.TrimSuffix(strings.TrimSuffix(t.Key+"="+t.Value, "=")+":"+string(t.Effect), ":")
}

func (t Taint) validate() error {
	switch t.Effect {
	case "", NoSchedule, PreferNoSchedule:
		return CheckLabel(t.Key, t.Value)
	case "NoExecute":
		return fmt.Errorf("the effect NoExecute is not supported: use %s, and drain the node", NoSchedule)
	}
	return fmt.Errorf("the effect %.40q is not known: use %s or %s", string(t.Effect), NoSchedule, PreferNoSchedule)
}

// covers reports whether other has t's key, and its effect if t has one.
func (t Taint) covers(other Taint) bool {
	return t.Key == other.Key && (t.Effect == "" || t.Effect == other.Effect)
}

// A Toleration lets a pod ignore matching taints. An empty Key or Effect matches any.
type Toleration struct {
	Key      string      `json:"key,omitempty"`
	Value    string      `json:"value,omitempty"`
	AnyValue bool        `json:"anyValue,omitempty"`
	Effect   TaintEffect `json:"effect,omitempty"`
}

func (t Taint) toleratedBy(o Toleration) bool {
	return (o.Key == "" || o.Key == t.Key) && (o.AnyValue || o.Value == t.Value) && (o.Effect == "" || o.Effect == t.Effect)
}

// untolerated describes the node's taints of that effect that a pod doesn't tolerate.
func (n Node) untolerated(needs Needs, effect TaintEffect) (reasons []string) {
	for _, t := range n.Taints {
		if t.Effect == effect && !slices.ContainsFunc(needs.placement().Tolerations, t.toleratedBy) {
			reasons = append(reasons, "the pod doesn't tolerate its taint "+t.String())
		}
	}
	return reasons
}

// TaintNode changes a node's taints: it applies Remove, then Set. It is idempotent.
type TaintNode struct {
	Name string  `json:"name"`
	Set  []Taint `json:"set,omitempty"`
	// Remove matches by key, and by effect if it has one.
	Remove []Taint `json:"remove,omitempty"`
	// Overwrite allows changing the value of a taint.
	Overwrite bool `json:"overwrite,omitempty"`
}

// Kind implements [Command].
func (TaintNode) Kind() Kind { return KindTaintNode }

func (TaintNode) requires() (FeatureLevel, string) { return LevelObjects, "tainting a node" }

func (c TaintNode) apply(m *Machine) Result {
	n, ok := table.Get(m.t.nodes, c.Name)
	switch {
	case !ok:
		return refused("%s", unknownNode(c.Name))
	case n.Kubernetes != nil:
		return refused("node %s belongs to a Kubernetes cluster", c.Name).withHint("use kubectl taint")
	}
	taints := slices.Clone(n.Taints)
	for _, t := range c.Remove {
		taints = slices.DeleteFunc(taints, t.covers)
	}
	for _, t := range c.Set {
		if err := t.validate(); err != nil {
			return refused("taint %.80q: %s", t, err)
		}
		if t.Effect == "" {
			return refused("taint %s has no effect", t).withHint(fmt.Sprintf("write %s:%s", t, NoSchedule))
		}
		if i := slices.IndexFunc(taints, t.covers); i >= 0 && taints[i] != t && !c.Overwrite {
			return refused("node %s already has the taint %s", c.Name, taints[i]).withHint("to change it add --overwrite")
		}
		if taints = append(slices.DeleteFunc(taints, t.covers), t); len(taints) > maxTaints {
			return refused("node %s would have more than the limit of %d taints", c.Name, maxTaints)
		}
	}
	n.Taints = slices.SortedFunc(slices.Values(taints), func(a, b Taint) int { return cmp.Compare(a.String(), b.String()) })
	m.putNode(n)
	return Result{OK: true}
}
