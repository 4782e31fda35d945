package control

import (
	"fmt"
	"maps"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/workloads/health"
	"github.com/drover-mesh/drover/state"
)

// The limits of a status, for each kind of problem.
const (
	maxLines     = 5
	maxUnhealthy = 250
)

// troubledPods describes this node's pods that have failed, keep crashing or are fenced, by name. Only their node knows that.
func (h *Mesh) troubledPods(v state.View) map[string]string {
	troubled := map[string]string{}
	for _, p := range v.PodsAt(h.Config.Node) {
		switch d := h.Pods.Describe(p); {
		case d.Phase == api.PodFailed:
			troubled[p.Name] = fmt.Sprintf("pod %s failed: %s", p.Name, d.Reason)
		case slices.ContainsFunc(d.Containers, api.Container.BacksOff):
			troubled[p.Name] = fmt.Sprintf("pod %s is in %s: %s", p.Name, api.CrashLoopBackOff, d.Reason)
		case d.Phase == api.PodSleeping && d.Reason != "":
			troubled[p.Name] = fmt.Sprintf("pod %s is asleep: %s", p.Name, d.Reason)
		case d.Phase == api.PodFrozen && d.Reason != "":
			troubled[p.Name] = fmt.Sprintf("pod %s is frozen: %s", p.Name, d.Reason)
		}
	}
	return troubled
}

// addUnhealthy adds the problems of pods, workloads and Services. A pod in troubled gets only that line, which says more.
func addUnhealthy(s *api.Status, r health.Report, troubled map[string]string) {
	lines := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(troubled)) {
		lines[api.UnhealthyNotReady] = append(lines[api.UnhealthyNotReady], troubled[name])
	}
	s.PodsNotReady = r.PodsNotReady
	for _, group := range [][2]string{
		{api.UnhealthyFailed, "workloads have failed"}, {api.UnhealthyShortOfPods, "workloads are short of ready pods"},
		{api.UnhealthyNoEndpoints, "Services have no endpoints"}, {api.UnhealthyNotReady, "pods are not ready"},
	} {
		objects, all := r.Unhealthy[group[0]], lines[group[0]]
		s.Unhealthy = append(s.Unhealthy, objects[:min(len(objects), maxUnhealthy)]...)
		for _, u := range objects {
			if u.Reason != api.UnhealthyNotReady || troubled[state.QualifiedName(u.Namespace, u.Name)] == "" {
				all = append(all, u.Message)
			}
		}
		if len(all) > maxLines+1 {
			all = append(all[:maxLines], fmt.Sprintf("%d more %s", len(all)-maxLines, group[1]))
		}
		s.Problems = append(s.Problems, all...)
	}
}
