package state

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Placement holds a pod's rules for choosing a node, with their Kubernetes meaning. They never evict a pod. It must not be modified.
type Placement struct {
	// Nodes is the node affinity. A node must match one of the required terms, if there are any.
	Nodes []NodeTerm `json:"nodes,omitempty"`
	// Pods is the pod affinity and anti-affinity. A node must satisfy all required terms.
	Pods        []PodTerm    `json:"pods,omitempty"`
	Spread      []SpreadRule `json:"spread,omitempty"`
	Tolerations []Toleration `json:"tolerations,omitempty"`
}

// A NodeTerm selects nodes by their labels.
type NodeTerm struct {
	Selector Selector `json:"selector,omitempty"`
	// Weight is 1 to 100 for a preferred term, and 0 for a required one.
	Weight int32 `json:"weight,omitempty"`
}

// A PodTerm places a pod in a domain that has a matching pod, or with Anti in one that has none. A domain is the set of nodes with
// the same value of the label TopologyKey.
type PodTerm struct {
	Selector Selector `json:"selector,omitempty"`
	// Namespaces select by [LabelNamespace]. A matching pod's namespace must match one of them.
	Namespaces  []Selector `json:"namespaces,omitempty"`
	TopologyKey string     `json:"topologyKey,omitempty"`
	Anti        bool       `json:"anti,omitempty"`
	// Weight is as in [NodeTerm].
	Weight int32 `json:"weight,omitempty"`
}

// A SpreadRule limits how many more matching pods a domain may have than the emptiest one. It counts pods of the same namespace.
type SpreadRule struct {
	Selector    Selector `json:"selector,omitempty"`
	TopologyKey string   `json:"topologyKey,omitempty"`
	MaxSkew     int32    `json:"maxSkew,omitempty"`
	// MinDomains treats missing domains, up to this number, as empty ones.
	MinDomains int32 `json:"minDomains,omitempty"`
	// Preferred ranks nodes instead of excluding them.
	Preferred bool `json:"preferred,omitempty"`
	// IgnoreAffinity also counts nodes that the pod's node selector or node affinity excludes.
	IgnoreAffinity bool `json:"ignoreAffinity,omitempty"`
	// HonorTaints leaves out nodes that are tainted against the pod, cordoned or not ready.
	HonorTaints bool `json:"honorTaints,omitempty"`
}

// Limits on a pod's placement, because each rule is matched against every pod or node.
const (
	maxRules         = 64
	maxSelectorWords = 1024
)

// Validate returns an error if the rules exceed the limits.
func (p Placement) Validate() error {
	if n := len(p.Nodes) + len(p.Pods) + len(p.Spread) + len(p.Tolerations); n > maxRules {
		return fmt.Errorf("%d affinity terms, spread constraints and tolerations are more than the limit of %d", n, maxRules)
	}
	words := 0
	for _, t := range p.Nodes {
		words += t.Selector.words()
	}
	for _, t := range p.Pods {
		words += t.Selector.words() + slices.Concat(t.Namespaces...).words()
	}
	for _, r := range p.Spread {
		words += r.Selector.words()
	}
	if words > maxSelectorWords {
		return fmt.Errorf("%d keys and values in affinity terms and spread constraints are more than the limit of %d", words, maxSelectorWords)
	}
	return nil
}

func (n Needs) placement() Placement {
	if n.Placement == nil {
		return Placement{}
	}
	return *n.Placement
}

// A Selector matches labels that meet all its requirements. An empty one matches any labels.
type Selector []Requirement

// A Requirement is a condition on one label. The zero Requirement is never met.
type Requirement struct {
	Key string `json:"key,omitempty"`
	// Operator is In, NotIn, Exists, DoesNotExist, Gt or Lt.
	Operator string   `json:"operator,omitempty"`
	Values   []string `json:"values,omitempty"`
}

func (s Selector) matches(labels map[string]string) bool {
	return !slices.ContainsFunc(s, func(r Requirement) bool { return !r.matches(labels) })
}

func (r Requirement) matches(labels map[string]string) bool {
	value, has := labels[r.Key]
	switch r.Operator {
	case "In":
		return has && slices.Contains(r.Values, value)
	case "NotIn":
		return !has || !slices.Contains(r.Values, value)
	case "Exists":
		return has
	case "DoesNotExist":
		return !has
	case "Gt", "Lt":
		got, err := strconv.ParseInt(value, 10, 64)
		bound, boundErr := strconv.ParseInt(strings.Join(r.Values, ","), 10, 64)
		return err == nil && boundErr == nil && got != bound && (got > bound) == (r.Operator == "Gt")
	}
	return false
}

func (s Selector) words() (n int) {
	for _, r := range s {
		n += 1 + len(r.Values)
	}
	return n
}

// String returns the selector for messages, such as "app=web and tier NotIn (a, b)".
func (s Selector) String() string {
	if len(s) == 0 {
		return "any labels"
	}
	parts := make([]string, len(s))
	for i, r := range s {
		switch {
		case r.Operator == "":
			return "a selector that matches nothing"
		case r.Operator == "In" && len(r.Values) == 1:
			parts[i] = r.Key + "=" + r.Values[0]
		case len(r.Values) == 0:
			parts[i] = r.Key + " " + r.Operator
		default:
			parts[i] = fmt.Sprintf("%s %s (%s)", r.Key, r.Operator, strings.Join(r.Values, ", "))
		}
	}
	return strings.Join(parts, " and ")
}
