package cluster

import (
	"fmt"
	"strings"

	"github.com/drover-mesh/drover/state"
)

// Alarms describes the alarms of nodes, one a line.
func Alarms(nodes ...state.Node) (lines []string) {
	for _, n := range nodes {
		for _, a := range n.Alarms {
			lines = append(lines, fmt.Sprintf("node %s has the alarm %s", n.Name, strings.ReplaceAll(a.String(), "\n", " ")))
		}
	}
	return lines
}
