package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// The annotations of a pod's [Policy].
const (
	AnnotationSites      = "drover.dev/sites"
	AnnotationMaxLatency = "drover.dev/max-latency"
	AnnotationRebalance  = "drover.dev/rebalance"
	AnnotationEvacuate   = "drover.dev/evacuate"
)

// Limits on a policy.
const (
	maxSites        = 64
	maxBounds       = 16
	maxLatencyBound = 10 * time.Second
)

// A Policy is what a pod's annotations say about its place. Its slices must not be modified.
type Policy struct {
	// Sites are where the pod may be. Empty means anywhere.
	Sites      []string
	MaxLatency []LatencyBound
	// Rebalance lets the mesh move the pod to a better node, and Evacuate off a node that is about to fail.
	Rebalance, Evacuate bool
}

// A LatencyBound limits the round-trip time to either a site's nearest node or a pod of the same namespace.
type LatencyBound struct {
	Site, Pod string
	Max       time.Duration
}

// IsZero reports whether the policy asks for nothing.
func (p Policy) IsZero() bool {
	return len(p.Sites) == 0 && len(p.MaxLatency) == 0 && !p.Rebalance && !p.Evacuate
}

func (p Policy) bindsPods() bool {
	return slices.ContainsFunc(p.MaxLatency, func(b LatencyBound) bool { return b.Pod != "" })
}

// ParsePolicy reads a pod's annotations, and ignores those that are not part of a policy.
func ParsePolicy(annotations map[string]string) (Policy, error) {
	p, ruleErr, switchErr := parsePolicy(annotations)
	if err := cmp.Or(ruleErr, switchErr); err != nil {
		return Policy{}, err
	}
	return p, nil
}

// parsePolicy returns the valid parts, and separate errors for the hard rules and the switches.
func parsePolicy(annotations map[string]string) (p Policy, ruleErr, switchErr error) {
	var errs [4]error
	p.Sites, errs[0] = parseList(annotations, AnnotationSites, maxSites, parseSite)
	p.MaxLatency, errs[1] = parseList(annotations, AnnotationMaxLatency, maxBounds, parseBound)
	p.Rebalance, errs[2] = parseSwitch(annotations, AnnotationRebalance)
	p.Evacuate, errs[3] = parseSwitch(annotations, AnnotationEvacuate)
	return p, cmp.Or(errs[0], errs[1]), cmp.Or(errs[2], errs[3])
}

func parseList[T any](annotations map[string]string, key string, limit int, parse func(string) (T, error)) (list []T, err error) {
	text, ok := annotations[key]
	if !ok {
		return nil, nil
	}
	for word := range strings.SplitSeq(text, ",") {
		if len(list) == limit {
			return nil, fmt.Errorf("annotation %s: want at most %d entries", key, limit)
		}
		item, err := parse(strings.TrimSpace(word))
		if err != nil {
			return nil, fmt.Errorf("annotation %s: %w", key, err)
		}
		list = append(list, item)
	}
	return list, nil
}

func parseSite(name string) (string, error) {
	if checkName("site", name) != "" {
		return "", fmt.Errorf("%.80q is not the name of a site: want a list such as ams,fra", name)
	}
	return name, nil
}

func parseBound(text string) (LatencyBound, error) {
	target, limit, _ := strings.Cut(text, "=")
	kind, name, _ := strings.Cut(strings.TrimSpace(target), "/")
	d, err := time.ParseDuration(strings.TrimSpace(limit))
	switch {
	case err != nil || kind != "site" && kind != "pod" || checkName(kind, name) != "":
		return LatencyBound{}, fmt.Errorf("%.80q is not a latency bound: want site/NAME=20ms or pod/NAME=5ms", text)
	case d <= 0 || d > maxLatencyBound:
		return LatencyBound{}, fmt.Errorf("%.80q: want a round-trip time above 0 and up to %s", text, maxLatencyBound)
	case kind == "site":
		return LatencyBound{Site: name, Max: d}, nil
	}
	return LatencyBound{Pod: name, Max: d}, nil
}

func parseSwitch(annotations map[string]string, key string) (bool, error) {
	text, ok := annotations[key]
	if ok && text != "auto" && text != "never" {
		return false, fmt.Errorf("annotation %s: want auto or never, not %.80q", key, text)
	}
	return text == "auto", nil
}

// Policy returns the valid parts of a pod's policy.
func (v View) Policy(pod string) Policy { return table.At(v.t.podMeta, pod).policy }

// PodLabels returns the labels of a pod. They must not be modified.
func (v View) PodLabels(pod string) map[string]string { return table.At(v.t.podMeta, pod).Labels }
