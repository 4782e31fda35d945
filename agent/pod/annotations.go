package pod

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/internal/podconfig/sleeppolicy"
	"github.com/drover-mesh/drover/agent/internal/podconfig/staleness"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/state"
)

// The annotations that drover acts on.
const (
	failoverKey   = keyPrefix + "failover"        // what happens to the pod when its node is lost
	standbyToKey  = keyPrefix + "standby-to"      // the node or site that keeps its standby
	standbyKey    = keyPrefix + "standby-every"   // how often the standby is updated
	outputKey     = keyPrefix + "output-commit"   // whether output is held until the standby has the state that produced it
	modeKey       = keyPrefix + "migration-mode"  // how memory is transferred in a move
	divergenceKey = keyPrefix + "on-divergence"   // what to do if the pod dirties memory faster than the link carries it
	budgetKey     = keyPrefix + "downtime-budget" // how long the final transfer may keep it frozen
	familyKey     = keyPrefix + "ip-family"       // restricts the pod to one of the mesh's address families
)

// fileIdentityKey says whether files keep their inode and device numbers. It is outside keyPrefix, where older agents would
// reject it, and with it the pod.
const fileIdentityKey = "storage." + keyPrefix + "file-identity"

// handoverKey says whether the pod may resume before its move is committed. It is outside keyPrefix for the same reason.
const handoverKey = "move." + keyPrefix + "handover"

// maxBudget is the largest downtime budget that makes sense.
const maxBudget = time.Hour

// annotationChecks maps each annotation to a function that returns why a value is invalid, or "".
func annotationChecks() map[string]func(value string) string {
	checks := map[string]func(string) string{
		staleness.AfterRebootKey: checkOneOf("keep-files", "resume"),
		staleness.OwnerWaitKey:   staleness.CheckDuration,
		staleness.MaxExecKey:     staleness.CheckDuration,

		preserve.AcceptAnnotation: func(value string) string { return preserve.Accepted(value).Check() },

		failoverKey: checkOneOf(string(state.FailoverRestart), string(state.FailoverStandby)),
		standbyToKey: func(value string) string {
			if value == "" {
				return "must name a node or site"
			}
			return ""
		},
		standbyKey: func(value string) string {
			if d, err := time.ParseDuration(value); err != nil || d < state.MinStandby || d > state.MaxStandby {
				return fmt.Sprintf("%q is not a duration from %s to %s, such as 30s or 5m", value, state.MinStandby, state.MaxStandby)
			}
			return ""
		},
		outputKey:       checkOneOf("true", "false"),
		familyKey:       checkOneOf(string(state.IPv4), string(state.IPv6)),
		fileIdentityKey: checkOneOf("keep", "off"),
		modeKey:         checkOneOf("stop-copy", "pre-copy", "post-copy", "hybrid"),
		handoverKey:     checkOneOf("auto", "early", "committed"),
		divergenceKey:   checkOneOf("throttle", "freeze", "hybrid", "fail"),
		budgetKey: func(value string) string {
			if d, err := time.ParseDuration(value); err != nil || d <= 0 || d > maxBudget {
				return fmt.Sprintf("%q is not a positive duration of at most an hour, such as 100ms or 2s", value)
			}
			return ""
		},
	}
	for _, key := range policyKeys() {
		checks[key] = func(value string) string {
			if _, err := state.ParsePolicy(map[string]string{key: value}); err != nil {
				return strings.TrimPrefix(err.Error(), "annotation "+key+": ")
			}
			return ""
		}
	}
	for _, key := range sleeppolicy.Keys() {
		checks[key] = func(value string) string { return sleeppolicy.Check(key, value) }
	}
	return checks
}

// policyKeys returns the annotations of a [state.Policy].
func policyKeys() []string {
	return []string{state.AnnotationSites, state.AnnotationMaxLatency, state.AnnotationRebalance, state.AnnotationEvacuate}
}

func checkOneOf(values ...string) func(string) string {
	return func(value string) string {
		if slices.Contains(values, value) {
			return ""
		}
		return fmt.Sprintf("%q is not one of %s", value, strings.Join(values, ", "))
	}
}

// Moving holds a pod's preferences for its moves. A zero field means no preference.
type Moving struct {
	Mode, OnDivergence string
	Handover           string
	Budget             time.Duration // how long the transfer may take while the pod is frozen
	Accept             string        // the findings that don't refuse a move, separated by commas
}

// Moving returns the move preferences from the pod's annotations.
func (m *Manifest) Moving() Moving {
	budget, _ := time.ParseDuration(m.pod.Annotations[budgetKey]) // absent, or already validated
	all := m.pod.Annotations
	return Moving{Mode: all[modeKey], OnDivergence: all[divergenceKey], Handover: all[handoverKey], Budget: budget, Accept: all[preserve.AcceptAnnotation]}
}

// FileIdentity returns "keep", "off", or "" if the annotations leave the choice to drover.
func (m *Manifest) FileIdentity() string { return m.pod.Annotations[fileIdentityKey] }

// IPFamily returns the address family that the annotations restrict the pod to, or "".
func (m *Manifest) IPFamily() state.IPFamily { return state.IPFamily(m.pod.Annotations[familyKey]) }

// Standby returns the standby that the annotations request, or nil.
func (m *Manifest) Standby() *state.Standby {
	to, every := m.pod.Annotations[standbyToKey], m.pod.Annotations[standbyKey]
	if to == "" && every == "" && m.Failover() != state.FailoverStandby {
		return nil
	}
	s := &state.Standby{To: to, Every: state.DefaultStandby, CommitsOutput: m.pod.Annotations[outputKey] == "true"}
	if s.CommitsOutput {
		s.Every = state.MinStandby
	}
	if d, err := time.ParseDuration(every); err == nil { // otherwise absent, or rejected by validation
		s.Every = d
	}
	return s
}

// SleepBlocker returns what in the manifest keeps the pod from sleeping, or "".
func (m *Manifest) SleepBlocker() string {
	if m.Failover() == state.FailoverStandby {
		return "it fails over to a standby, which is taken from the running pod"
	}
	for _, v := range m.Volumes() {
		if v.Kind == HostVolume {
			return fmt.Sprintf("its volume %s is the hostPath %s, whose files could change meanwhile", v.Name, v.Path)
		}
	}
	return ""
}

// validateAnnotations rejects unknown keys and invalid values under drover.dev/, so that a typo is not silently
// ignored.
func (e *ManifestError) validateAnnotations(m *Manifest) {
	const at = "metadata.annotations."
	known := annotationChecks()
	for _, key := range reservedKeys(m.pod.Annotations) {
		check, ok := known[key]
		if !ok {
			e.add(at+key, "unknown annotation; drover knows %s", strings.Join(slices.Sorted(maps.Keys(known)), ", "))
			continue
		}
		if why := check(m.pod.Annotations[key]); why != "" {
			e.add(at+key, "%s", why)
		}
	}
	for _, key := range reservedKeys(m.pod.Labels) {
		if _, ok := known[key]; ok {
			e.add("metadata.labels."+key, "this is an annotation, not a label: move it to metadata.annotations")
			continue
		}
		e.add("metadata.labels."+key, "unknown label; the prefix %s is reserved", keyPrefix)
	}
	if m.Failover() == state.FailoverRestart {
		if why := m.failoverBlocker(); why != "" {
			e.add(at+failoverKey, "the pod can't be started on another node: %s", why)
		}
	}
	switch s := m.Standby(); {
	case m.pod.Annotations[outputKey] != "true":
	case m.Failover() != state.FailoverStandby:
		e.add(at+outputKey, "only for pods that fail over to a standby: set %s: %s", failoverKey, state.FailoverStandby)
	case s.Every > state.MaxCommit:
		e.add(at+standbyKey, "with %s the pod's output is delayed by this interval, so it must be at most %s", outputKey, state.MaxCommit)
	}
	if why := m.SleepBlocker(); why != "" && m.pod.Annotations[sleeppolicy.AfterKey] != "" {
		e.add(at+sleeppolicy.AfterKey, "the pod can't sleep: %s", why)
	}
	if why := m.Needs().Pinned; why != "" && m.Standby() != nil {
		e.add("metadata.annotations", "no other node can keep a standby of the pod: %s", why)
	}
}

func reservedKeys(all map[string]string) []string {
	keys := slices.Sorted(maps.Keys(all))
	return slices.DeleteFunc(keys, func(key string) bool {
		return !strings.HasPrefix(key, keyPrefix) && !strings.HasPrefix(key, staleness.Prefix) && key != fileIdentityKey &&
			!strings.HasPrefix(key, "move."+keyPrefix)
	})
}
