// Package podapi answers the requests to run, list, stop and remove pods.
package podapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/fencing"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/custody/teardown"
	"github.com/drover-mesh/drover/agent/internal/failover/recovery"
	"github.com/drover-mesh/drover/agent/internal/failover/standby"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/offline"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/pods/probe"
	"github.com/drover-mesh/drover/agent/internal/pods/sleeper"
	"github.com/drover-mesh/drover/agent/internal/pods/supervisor"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// Pods serves the API for pods.
type Pods struct {
	Runtime    *pod.Runtime
	Node       *node.Node
	Fence      *fencing.Enforcer
	Owner      *ownership.Owner
	Probes     *probe.Manager
	Proposer   *cluster.Proposer
	State      *offline.Mesh
	Reader     *cluster.Reader
	Readiness  func() cluster.Readiness
	Measurer   *cluster.Measurer
	Recovery   *recovery.Recovery
	Sleeper    *sleeper.Manager
	Standbys   *standby.Manager
	Supervisor *supervisor.Supervisor
	Teardown   *teardown.Teardown
}

// PlacePod implements [api.Backend].
func (h *Pods) PlacePod(ctx context.Context, manifest []byte, node string) (string, error) {
	m, err := ParseManifest(manifest)
	if err != nil {
		return "", err
	}
	what := "running pod " + m.Name()
	if err := h.Proposer.Sync(ctx, what); err != nil {
		return "", err
	}
	v, err := h.Reader.View(ctx, what)
	if err != nil {
		return "", err
	}
	if r := v.Require(m.Requires()); !r.OK {
		return "", api.Errorf(api.FailedPrecondition, what, "%s", r.Reason).WithCure(r.Cure)
	}
	if now, ok := v.Pod(m.Name()); ok {
		return "", api.Errorf(api.AlreadyExists, what, "there is a pod %s already, at %s: remove it first or choose another name", now.Name, now.Node)
	}
	if _, ok := v.ObjectNamed(state.ObjectPod, m.Name()); ok {
		return "", api.Errorf(api.AlreadyExists, what, "an applied pod of that name is waiting to start: remove it first or choose another name")
	}
	if manifest, err = m.MarshalJSON(); err != nil {
		return "", err
	}
	r := state.Request{Needs: m.Needs(), Manifest: manifest, To: cmp.Or(node, m.NodeName()), Ready: h.Readiness()}
	r.NoImage = h.Unfit(ctx, v, m, r.To)
	d := h.Measurer.Schedule(ctx, v, &r)
	if d.Node == "" {
		return "", cluster.Unschedulable(what, v, r, d)
	}
	return d.Node, nil
}

// Unfit says, by architecture, why nodes can't get the images of a new pod. If to names a node, that one knows best what it can get.
func (h *Pods) Unfit(ctx context.Context, v state.View, m *pod.Manifest, to string) map[string]string {
	if _, named := v.Node(to); named || len(v.Architectures()) < 2 {
		return nil
	}
	return h.Supervisor.Unfit(ctx, v, m)
}

// ParseManifest parses a manifest. Its error names each invalid field.
func ParseManifest(manifest []byte) (*pod.Manifest, error) {
	m, err := pod.ParseManifest(manifest)
	var invalid *pod.ManifestError
	if errors.As(err, &invalid) {
		why := fmt.Sprintf("%d fields are invalid", len(invalid.Problems))
		if len(invalid.Problems) == 1 {
			why = "1 field is invalid"
		}
		if invalid.Problems[0].Field == "" {
			why = "it can't be used"
		}
		e := api.Errorf(api.InvalidArgument, "reading the manifest", "%s", why).WithCure("nothing was changed")
		for _, p := range invalid.Problems {
			e.Violations = append(e.Violations, api.Violation{Field: p.Field, Why: p.Reason})
		}
		return nil, e
	}
	if err != nil {
		return nil, api.Errorf(api.InvalidArgument, "reading the manifest", "%v", err)
	}
	return m, nil
}

// ManifestJSON returns a pod's manifest as [Pods.RunPod] would commit it.
func ManifestJSON(manifest []byte) ([]byte, error) {
	m, err := ParseManifest(manifest)
	if err != nil {
		return nil, err
	}
	return m.MarshalJSON()
}

// RunPod implements [api.Pods].
func (h *Pods) RunPod(ctx context.Context, manifest []byte, _ string) (api.Pod, error) {
	m, err := ParseManifest(manifest)
	if err != nil {
		return api.Pod{}, err
	}
	v, err := h.Reader.View(ctx, "running pod "+m.Name())
	if err != nil {
		return api.Pod{}, err
	}
	if m, err = pod.ParseManifestAt(manifest, v.FeatureLevel()); err != nil {
		return api.Pod{}, err
	}
	p, err := h.Supervisor.Create(ctx, m)
	if err != nil {
		return api.Pod{}, err
	}
	return h.Describe(p), nil
}

// ListPods implements [api.Pods].
func (h *Pods) ListPods(ctx context.Context, local bool) ([]api.Pod, error) {
	v, err := h.Reader.View(ctx, "listing pods")
	if err != nil {
		return nil, err
	}
	listed := v.PodsAt(h.Node.Name)
	if !local {
		listed = v.Pods()
	}
	var all []api.Pod
	for _, p := range listed {
		all = append(all, h.Describe(p))
	}
	return all, nil
}

// GetPod implements [api.Pods].
func (h *Pods) GetPod(ctx context.Context, name string) (api.Pod, error) {
	p, err := h.Reader.Pod(ctx, name)
	if err != nil {
		return api.Pod{}, err
	}
	out := h.Describe(p)
	out.Manifest = p.Manifest
	if p.Node != h.Node.Name { // shown if the owner does not respond, which gossip may not have noticed yet
		out.Reason = h.forecast(p, h.Readiness())
	}
	return out, nil
}

// ReplicatePod implements [api.Pods].
func (h *Pods) ReplicatePod(ctx context.Context, name string, s *api.Standby) (api.Pod, error) {
	p, err := h.Reader.HostPod(ctx, name, "keeping a standby of pod "+name, "standbys and failover are not supported for those; use replicas")
	if err != nil {
		return api.Pod{}, err
	}
	what := "keeping a standby of pod " + name
	c := state.Replicate{UID: p.UID}
	if s != nil {
		c.Standby = &state.Standby{To: s.To, Every: cmp.Or(time.Duration(s.EveryS)*time.Second, state.DefaultStandby)}
		p.Standby = c.Standby
		if err := h.Standbys.CheckTarget(p); err != nil {
			return api.Pod{}, cluster.Unchanged(err)
		}
	}
	r, err := h.Proposer.ProposeAndSync(ctx, what, c)
	if err != nil {
		return api.Pod{}, err
	}
	if !r.OK {
		return api.Pod{}, api.Errorf(api.FailedPrecondition, what, "%s", r.Reason).WithCure(r.Cure)
	}
	return h.Describe(*r.Pod), nil
}

// RemovePod implements [api.Pods].
func (h *Pods) RemovePod(ctx context.Context, name string) error {
	p, err := h.Reader.HostPod(ctx, name, "removing pod "+name, "use kubectl delete pod")
	if err != nil {
		return err
	}
	return h.Supervisor.Remove(ctx, p)
}

// StopPod implements [api.Pods].
func (h *Pods) StopPod(ctx context.Context, name string, grace time.Duration) error {
	p, err := h.Reader.HostPod(ctx, name, "stopping pod "+name, "use kubectl")
	if err != nil {
		return err
	}
	return h.Supervisor.Stop(ctx, p, grace)
}

// StartPod implements [api.Pods].
func (h *Pods) StartPod(ctx context.Context, name string) error {
	p, err := h.Reader.HostPod(ctx, name, "starting pod "+name, "use kubectl")
	if err != nil {
		return err
	}
	return h.Supervisor.StartStopped(ctx, p, h.Recovery.StartLost)
}
