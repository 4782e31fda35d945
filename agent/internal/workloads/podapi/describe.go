package podapi

import (
	"cmp"
	"errors"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/pods/supervisor"
	"github.com/drover-mesh/drover/agent/internal/workloads/objects"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// Describe returns what this node knows about a pod.
func (h *Pods) Describe(p state.Pod) api.Pod {
	out := api.Pod{
		Name: p.Name, UID: p.UID, Address: p.Addr.String(), Addresses: addressesOf(p), Node: p.Node,
		Epoch: p.Epoch, Migration: p.Migration, Created: p.Created, Phase: api.PodUnknown,
		Failover: string(p.Failover), Origin: originOf(p.Origin), Standby: standbyOf(p.Standby),
	}
	if out.Origin != nil {
		out.Origin.Restarted = h.Teardown.Restarted(p)
	}
	if n, ok := h.State.View().Node(p.Node); ok {
		out.Site = n.Site
	}
	if p.Kubernetes != nil {
		return h.describeKubernetes(p, out)
	}
	out.Namespace = objects.Namespace(p.Name, p.Manifest)
	here := p.Node == h.Node.Name
	if here && p.Standby != nil {
		out.Standby.Problem = h.Standbys.Problem(p.UID)
		if p.CommitsOutput() && !p.Stopped {
			out.Standby.OutputWaitsMS = api.Milliseconds(h.Standbys.OutputDelay(p.UID))
		}
	}
	var status pod.Status
	var err error
	// Asked before the status is read: the pod may be unlocked just after.
	wasBusy := here && h.Owner.Busy(p.UID)
	if here {
		status, err = h.Runtime.Status(p.UID)
	}
	known := map[string]pod.ContainerStatus{}
	for _, c := range status.Containers {
		known[c.Name] = c
	}
	for _, c := range p.Containers {
		out.Containers = append(out.Containers, describeContainer(c, known[c.Name]))
	}
	if !here {
		out.Reason = h.OutageReason(p)
		return out
	}
	if why := h.State.Waits(p); why != "" && !p.Stopped && !h.Runtime.Ready(p.UID) {
		for i := range out.Containers { // how they ended before the reboot is not why the pod waits
			out.Containers[i].State = ""
		}
		out.Phase, out.Reason = api.PodPending, why
		return out
	}
	if why, ok := h.Recovery.Pending(p); ok && !p.Deleting && !p.Stopped {
		out.Phase, out.Reason = api.PodPending, why
		return out
	}
	if out.Sleep = h.Sleeper.Describe(p); out.Sleep != nil && out.Sleep.Asleep && !p.Deleting && !p.Stopped {
		return describeAsleep(p, out)
	}
	m, manifestErr := h.manifestOf(p)
	for i := range out.Containers {
		c := &out.Containers[i]
		c.Ready = manifestErr == nil && c.State == string(pod.Running) && h.Probes.Ready(p, known[c.Name], m.Probes(c.Name))
		if s := known[c.Name]; manifestErr == nil && s.Phase == pod.Exited && supervisor.WantsRestart(m, s) &&
			!supervisor.WorkDone(m, status) && !p.Stopped && !p.Deleting && h.Teardown.Failure(p.UID) == "" {
			c.NextRestart = supervisor.NextRestart(s)
		}
	}
	switch {
	case p.Deleting:
		out.Phase = api.PodTerminating
	case p.Migration != "":
		out.Phase, out.Reason = api.PodMigrating, cluster.Unsettled(h.State.View(), p.Migration, h.Readiness())
	case p.Stopped:
		out.Phase, out.Reason = api.PodStopped, p.StopReason
	case errors.Is(err, pod.ErrNotFound) && (wasBusy || h.Owner.Busy(p.UID) || h.removed(p)):
		out.Phase = api.PodPending
	case h.Teardown.Failure(p.UID) != "":
		out.Phase, out.Reason = api.PodFailed, h.Teardown.Failure(p.UID)
	case err != nil || manifestErr != nil:
		out.Phase, out.Reason = api.PodFailed, errors.Join(err, manifestErr).Error()
	default:
		out.Phase, out.Reason = podPhase(m, status)
		out.Reason = cmp.Or(objects.PendingUpdate(h.State.View(), p), out.Reason)
		out.Reason = cmp.Or(out.Reason, h.Supervisor.InputsProblem(p.UID))
		if since, fenced := h.Fence.FrozenSince(p.UID); fenced && out.Phase == api.PodFrozen {
			out.Reason = "no lease since " + since.UTC().Format("2006-01-02 15:04:05 MST") +
				": this node can't reach a majority of the servers, and another node may have taken over the pod"
		}
	}
	return out
}

// removed reports whether the mesh has dropped a pod since the caller read it.
func (h *Pods) removed(p state.Pod) bool {
	current, _ := h.State.View().Pod(p.Name)
	return current.UID != p.UID
}

// manifestOf prefers the runtime's parsed copy, because the readiness reporter may describe every pod twice a second.
func (h *Pods) manifestOf(p state.Pod) (*pod.Manifest, error) {
	if spec, err := h.Runtime.Spec(p.UID); err == nil {
		return spec.Manifest, nil
	}
	return pod.ParseManifest(p.Manifest)
}

// describeKubernetes completes the description of a kubelet's pod. It is in the mesh only while its sandbox runs.
func (h *Pods) describeKubernetes(p state.Pod, out api.Pod) api.Pod {
	for _, c := range p.Containers {
		out.Containers = append(out.Containers, api.Container{Name: c.Name, Init: c.Init, Image: c.Image, Ready: !c.Init && !p.Kubernetes.Unready})
	}
	switch {
	case p.Node != h.Node.Name:
		out.Reason = h.OutageReason(p)
	case p.Migration != "":
		out.Phase, out.Reason = api.PodMigrating, cluster.Unsettled(h.State.View(), p.Migration, h.Readiness())
	default:
		out.Phase, out.Reason = api.PodRunning, "the kubelet runs it as "+p.Kubernetes.Namespace+"/"+p.Kubernetes.Name
	}
	return out
}

func addressesOf(p state.Pod) (all []string) {
	for _, addr := range p.Addrs() {
		all = append(all, addr.String())
	}
	return all
}

func describeContainer(c state.Container, s pod.ContainerStatus) api.Container {
	out := api.Container{
		Name: c.Name, Init: c.Init, Image: c.Image, State: string(s.Phase), PID: s.Pid, ExitCode: s.ExitCode, Restarts: max(0, s.Starts-1),
		ExitReason: supervisor.ExitReason(s), Sidecar: s.Sidecar,
	}
	switch last := s.LastRestart; {
	case s.Phase == pod.Exited:
		out.LastExit = api.ContainerExit{Reason: api.ExitReason(s.ExitCode, s.OOMKilled), Code: s.ExitCode, At: s.Exited}
	case !last.At.IsZero():
		out.LastExit = api.ContainerExit{Reason: api.ExitReason(last.ExitCode, s.OOMKilled), Code: last.ExitCode, At: last.Exited}
	}
	for _, d := range c.Layers {
		out.Layers = append(out.Layers, string(d))
	}
	return out
}

// podPhase returns the phase of a local pod, and the reason for it.
func podPhase(m *pod.Manifest, s pod.Status) (api.PodPhase, string) {
	if finished, reason := supervisor.Finished(m, s); finished {
		if reason != "" {
			return api.PodFailed, reason
		}
		return api.PodSucceeded, "all of its containers have exited"
	}
	if supervisor.WorkDone(m, s) {
		return api.PodRunning, "its sidecars are stopping"
	}
	reason, initialized, live := "", true, false
	for _, c := range s.Containers {
		initialized = initialized && (!c.Init || c.Sidecar || supervisor.Succeeded(c))
		live = live || !c.Init && c.Pid != 0
		switch {
		case c.Phase == pod.Exited && supervisor.WantsRestart(m, c) && reason == "":
			reason = supervisor.DescribeExit(c) + " and restarts after a back-off"
		case c.Pid != 0 && c.Startup == pod.StartupHook && reason == "":
			reason = "the postStart hook of container " + c.Name + " is running"
		case c.Sidecar && c.Pid != 0 && c.Startup == pod.StartupPending && reason == "":
			reason = "sidecar " + c.Name + " has not passed its startup probe yet"
		case c.Init && !c.Sidecar && c.Pid != 0 && reason == "":
			reason = "init container " + c.Name + " is running"
		}
	}
	switch {
	case s.Phase == pod.Frozen:
		return api.PodFrozen, reason
	case initialized && live:
		return api.PodRunning, reason
	}
	return api.PodPending, reason
}
