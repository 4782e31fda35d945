package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// readyCount returns the READY column of a pod.
func readyCount(p api.Pod) string {
	if p.Phase == api.PodUnknown {
		return ""
	}
	all := 0
	for _, c := range p.Containers {
		if !c.Init || c.Sidecar {
			all++
		}
	}
	return fmt.Sprintf("%d/%d", all-len(p.UnreadyContainers()), all)
}

// restarts returns the RESTARTS column, such as "3 (20s ago)". As in kubectl, the age is that of the latest exit. The column is
// empty if nobody has reported the containers' state: their node does not answer, or the kubelet runs them.
func (c *cli) restarts(containers ...api.Container) string {
	count, known, latest := 0, false, time.Time{}
	for _, one := range containers {
		count, known = count+one.Restarts, known || one.State != ""
		if one.Restarts > 0 && one.LastExit.At.After(latest) {
			latest = one.LastExit.At
		}
	}
	switch {
	case !known:
		return ""
	case latest.IsZero():
		return fmt.Sprint(count)
	}
	return fmt.Sprintf("%d (%s ago)", count, ui.Age(c.now(), latest))
}

// warnOfUnknownPods names the nodes whose pods have no status.
func (c *cli) warnOfUnknownPods(pods []api.Pod) {
	byNode := map[string]int{}
	for _, p := range pods {
		if p.Phase == api.PodUnknown {
			byNode[p.Node]++
		}
	}
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		c.warnf("%s did not report the status and restarts of %s; see drover node ls", node, ui.Count(byNode[node], "pod"))
	}
}

// warnOfWaitingPods says why pods have no node, once for each reason.
func (c *cli) warnOfWaitingPods(pods []api.Pod) {
	byReason := map[string][]string{}
	for _, p := range pods {
		if p.Node == "" && !c.wide() {
			byReason[p.Reason] = append(byReason[p.Reason], p.Name)
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		if names := byReason[reason]; len(names) == 1 {
			c.warnf("%s is not running: %s", names[0], reason)
		} else {
			c.warnf("%s and %d more are not running: %s", names[0], len(names)-1, reason)
		}
	}
}

// warnOfSilentNodes says that a list may be incomplete.
func (c *cli) warnOfSilentNodes(listed string, nodes []string) {
	if len(nodes) > 0 {
		c.warnf("%s did not answer, so the list lacks any %s there; see drover node ls", strings.Join(nodes, ", "), listed)
	}
}

// warnf writes one line to stderr.
func (c *cli) warnf(format string, args ...any) {
	fmt.Fprintln(c.err, "Warning:", ui.Printable(fmt.Sprintf(format, args...), ' '))
}

func (c *cli) containerTable(w io.Writer, containers []api.Container) error {
	var rows [][]string
	for _, one := range containers {
		name, state, pid, restarts := one.Name, one.State, "", ""
		if one.Sidecar {
			name += " (sidecar)"
		} else if one.Init {
			name += " (init)"
		}
		if one.BacksOff() {
			state = api.CrashLoopBackOff
		}
		if one.PID != 0 {
			pid = fmt.Sprint(one.PID)
		}
		if one.State != "" {
			restarts = fmt.Sprint(one.Restarts)
		}
		rows = append(rows, []string{name, state, restarts, c.lastExit(one), c.nextRestart(one.NextRestart), pid, one.Image})
	}
	return ui.Table(w, []string{"CONTAINER", "STATE", "RESTARTS", "LAST EXIT", "NEXT RESTART", "PID", "IMAGE"}, rows)
}

// lastExit describes a container's latest exit, such as "137 (OOMKilled), 20s ago".
func (c *cli) lastExit(one api.Container) string {
	exit := one.LastExit
	if exit.Reason == "" { // it has never exited, or its agent is too old to say more
		if one.State != "Exited" {
			return one.ExitReason
		}
		exit = api.ContainerExit{Code: one.ExitCode, Reason: api.ExitReason(one.ExitCode, one.ExitReason != "")}
	}
	text := fmt.Sprintf("%d (%s)", exit.Code, exit.Reason)
	if exit.Code < 0 {
		text = "unknown"
	}
	if !exit.At.IsZero() {
		text += ", " + ui.Age(c.now(), exit.At) + " ago"
	}
	return text
}

func (c *cli) nextRestart(at time.Time) string {
	switch now := c.now(); {
	case at.IsZero():
		return ""
	case at.Sub(now) < time.Second:
		return "now"
	default:
		return "in " + ui.Age(at, now)
	}
}
