//go:build kubernetes

package workloads

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// A difference from Kubernetes is intended. The manual gives its reason, under the same name.
type difference struct {
	name  string
	holds bool
}

// differences says for each intended difference whether it accounts for the pods that only one side has.
func (s *scenario) differences(ours, theirs podSet) []difference {
	onlyOurs, onlyTheirs := ours.without(theirs), theirs.without(ours)
	isOld := func(p judged) bool { return p.image != s.image() }
	outdated := s.before.where(isOld).in(unready, warm, available)
	progress := func(pods podSet) int { return len(pods) - len(pods.where(isOld).in(unready, warm, available)) }
	noWorse := len(ours.in(available)) >= len(theirs.in(available))
	deployment, set := s.kind == state.ObjectDeployment, s.kind == state.ObjectStatefulSet
	return []difference{
		{"Working old pods fill in", deployment && (strings.HasPrefix(s.event, "scale") || s.event == "lost") && len(outdated)+len(theirs.where(isOld).in(unready)) > 0 &&
			len(ours.in(available)) >= min(s.replicas, len(theirs.in(available)))},
		{"The least available pod goes first", deployment && noWorse && len(s.before.in(warm)) > 0 &&
			len(ours) == len(theirs) && len(ours.in(terminating)) == len(theirs.in(terminating))},
		{"A lost node's pods are kept", noWorse && (s.event == "back" && s.kind != state.ObjectDaemonSet ||
			s.event == "lost" && strings.Contains(s.strategy, "Recreate")) ||
			s.kind == state.ObjectJob && s.lostPods && s.event != "unreachable"}, // the back-off and the failure can show much later
		{"A broken member is corrected", set && noWorse && len(onlyOurs.in(terminating)) > 0 && len(onlyTheirs.in(unready)) > 0},
		{"A replaced member starts at once", set && strings.HasSuffix(s.event, gone) && len(onlyTheirs) == 0 && len(onlyOurs) == 1 && onlyOurs[0].is == unready},
		{"Parallel members wait for each other", set && noWorse && strings.Contains(s.strategy, "Parallel") && len(onlyTheirs.in(terminating)) > 0 &&
			len(ours.in(available)) < s.replicas},
		{"A ready daemon waits for its turn", s.kind == state.ObjectDaemonSet && len(ours.where(isOld).in(warm)) > 0},
		{"A lost node does not hold up a DaemonSet", s.kind == state.ObjectDaemonSet && (s.away[0] != "" && progress(ours) > progress(theirs) || s.event == "back")},
	}
}

func (s *scenario) explain(ours, theirs podSet) string {
	for _, d := range s.differences(ours, theirs) {
		if d.holds {
			return d.name
		}
	}
	return ""
}

func (s podSet) without(others podSet) podSet {
	counts := map[string]int{}
	for _, p := range others {
		counts[p.String()]++
	}
	return s.where(func(p judged) bool { counts[p.String()]--; return counts[p.String()] < 0 })
}

func TestTheManualListsEachDifference(t *testing.T) {
	page, err := os.ReadFile("../../../docs/pods/workloads.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "## Differences from Kubernetes")
	var listed, known []string
	for _, row := range regexp.MustCompile(`(?m)^\| \*\*(.*?)\*\*`).FindAllStringSubmatch(section, -1) {
		listed = append(listed, row[1])
	}
	for _, d := range newScenario(0).differences(nil, nil) {
		known = append(known, d.name)
	}
	require.Equal(t, known, listed)
}
