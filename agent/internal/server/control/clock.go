package control

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
)

// maxClockOffset is the largest difference between two nodes' clocks that is no problem.
const maxClockOffset = time.Minute

// checkClocks compares this node's clock with those of the others. It is the wrong one unless it agrees with half of them.
func checkClocks(s *api.Status, offsets map[string]time.Duration) {
	differing := slices.DeleteFunc(slices.Sorted(maps.Keys(offsets)), func(node string) bool { return offsets[node].Abs() <= maxClockOffset })
	if 2*len(differing) > len(offsets) {
		s.ClockProblem = fmt.Sprintf("the clock of this node is %s that of %s", describeOffset(offsets[differing[0]]), differing[0])
		if len(differing) > 1 {
			s.ClockProblem += fmt.Sprintf(", and differs from those of %d of %d other nodes", len(differing), len(offsets))
		}
		s.Problems = append(s.Problems, s.ClockProblem+": set the wrong one with timedatectl")
		return
	}
	for _, node := range differing {
		s.Problems = append(s.Problems, fmt.Sprintf("the clock of node %s is %s that of this node: set it with timedatectl", node, describeOffset(-offsets[node])))
	}
}

// checkCertificate compares this node's clock with the dates of its certificate, which needs no other node.
func checkCertificate(s *api.Status, now, from, until time.Time) {
	if s.ClockProblem != "" || !now.Before(from) && !now.After(until) {
		return
	}
	const layout = "2006-01-02 15:04 MST"
	s.ClockProblem = fmt.Sprintf("the clock of this node says %s, but its certificate is valid from %s to %s",
		now.UTC().Format(layout), from.UTC().Format(layout), until.UTC().Format(layout))
	s.Problems = append(s.Problems, s.ClockProblem+": if the clock is wrong, set it with timedatectl. Otherwise a member gets a new "+
		"certificate once it reaches a server that has the CA key")
}

func describeOffset(ahead time.Duration) string {
	const day = 24 * time.Hour
	text := strings.TrimSuffix(ahead.Abs().Round(time.Minute).String(), "0s")
	if ahead.Abs() >= 2*day {
		text = fmt.Sprintf("%d days", ahead.Abs().Round(day)/day)
	}
	if ahead < 0 {
		return text + " behind"
	}
	return text + " ahead of"
}
