package standby

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// chooseNode returns the node for a pod's standby. It keeps the node that has or is receiving the last standby while that node
// fits, and otherwise asks the scheduler.
func (m *Manager) chooseNode(pod state.Pod, r *renewal) (string, error) {
	v, ready := m.State.View(), m.Readiness()
	req := state.Request{Pod: &pod, To: pod.Standby.To, Ready: ready, Exclude: authz.NoStandbyAt(v, pod), Measured: m.Measurer.Cached(), Recovery: true}
	maps.Copy(req.Exclude, r.refusals)
	d := state.Schedule(v, req)
	elsewhere := func(f state.Fit) bool { return f.Node != pod.Node }
	if req.To != "" && !slices.ContainsFunc(d.Nodes, elsewhere) { // the pod has moved to where its standby was meant to be
		req.To = ""
		d = state.Schedule(v, req)
	}
	holder := pod.Standby.Node
	if r.chain.Undelivered() {
		holder = r.node
	}
	for _, f := range d.Nodes {
		if f.Node != holder {
			continue
		}
		if f.Fits {
			r.missingSince = time.Time{}
			return f.Node, nil
		}
		// Wait: the node's agent may only be restarting, and another node would need a full standby. A pod with output commit
		// can't wait, because its responses are held.
		if why := ready(f.Node); why != "" && !pod.CommitsOutput() {
			if r.missingSince = cmp.Or(r.missingSince, time.Now()); time.Since(r.missingSince) < r.nodeTimeout() {
				return "", fmt.Errorf("waiting for %s, the standby node: %s", f.Node, why)
			}
		}
	}
	if d.Node == "" {
		r.refusals = nil // ask them again next time
		return "", cluster.Unschedulable("keeping a standby of pod "+pod.Name, v, req, d)
	}
	return d.Node, nil
}

// nodeTimeout returns how long to wait for a missing standby node. During a first, full transfer it is the time spent so far,
// because another node would need as long to catch up.
func (r *renewal) nodeTimeout() time.Duration {
	if !r.chain.FirstUndelivered() {
		return linkTimeout
	}
	return min(max(r.missingSince.Sub(r.chain.Last.Taken), linkTimeout), partialTimeout)
}

// refusedError means that a node could not run a pod.
type refusedError struct {
	node string
	why  migrate.Refusal
}

func (e *refusedError) Error() string {
	return fmt.Sprintf("%s couldn't run the pod: %s", e.node, e.why)
}

// refusedBy excludes a node from the next attempt if err is its refusal. It returns err.
func (r *renewal) refusedBy(node string, err error) error {
	if refused, ok := errors.AsType[*refusedError](err); ok {
		if r.refusals == nil {
			r.refusals = map[string]string{}
		}
		r.refusals[node] = refused.why.String()
	}
	return err
}

// CheckTarget returns an error if no node can take the standby that a pod asks for.
func (m *Manager) CheckTarget(pod state.Pod) error {
	_, err := m.chooseNode(pod, &renewal{})
	return err
}
