package mover

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// listTimeout limits the wait for the first list of this node's pods. Later ones come from memory.
const listTimeout = 2 * time.Second

// Kubelet lets the mesh plan and start moves of this node's pods. Each is a Migration, so it takes the same path, and passes the same
// checks, as one from kubectl.
type Kubelet struct {
	Node     string
	Mover    *Mover
	Proposer *cluster.Proposer
	Tasks    *task.Group
	Requests kube.Requests
	Lister   kube.Lister
	// Rules translates a pod's affinity, spread constraints and tolerations.
	Rules func(*corev1.Pod) *state.Placement
}

// Inventory describes this node and its movable pods.
func (k Kubelet) Inventory(ctx context.Context) (state.Inventory, error) {
	inventory, err := k.Lister.Node(ctx)
	if err == nil {
		inventory.Pods, err = k.pods(ctx)
	}
	return inventory, err
}

// Cordon changes the cordon of a Node object.
func (k Kubelet) Cordon(ctx context.Context, node string, cordoned bool) error {
	return k.Requests.Cordon(ctx, node, cordoned)
}

// Unadopted returns the movable pods that have never moved, as far as they are known.
func (k Kubelet) Unadopted(ctx context.Context) []state.Pod {
	pods, _ := k.pods(ctx) // they are measured once the API server has answered
	return slices.DeleteFunc(pods, func(p state.Pod) bool { return p.Epoch != 0 })
}

func (k Kubelet) pods(ctx context.Context) (all []state.Pod, err error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	listed, err := k.Lister.Pods(ctx)
	if err != nil {
		return nil, err
	}
	for _, l := range listed {
		p, err := k.Mover.lookUp(kube.Request{Pod: l.Pod})
		if _, left := k.Mover.View().PodByUID(p.UID); err != nil || p.Node != k.Node || left && p.Epoch == 0 {
			continue
		}
		if p.Manifest, err = json.Marshal(reduced(l.Pod)); err != nil {
			return nil, err
		}
		p.Needs = k.needsOf(l)
		all = append(all, p)
	}
	return all, nil
}

func (k Kubelet) needsOf(l kube.ListedPod) state.Needs {
	rules := k.Rules(l.Pod)
	if rules != nil {
		for i := range rules.Spread { // the mesh does not see all pods that they count, and preflight only warns
			rules.Spread[i].Preferred = true
		}
	}
	return state.Needs{CPU: l.Requests.CPU, Memory: l.Requests.Memory, Selector: l.Spec.NodeSelector, Pinned: l.Unmovable, Placement: rules}
}
