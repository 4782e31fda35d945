package check

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/task"
)

// Agent is the part of [api.Client] that checks use.
type Agent interface {
	GetStatus(ctx context.Context) (api.Status, error)
	ListNodes(ctx context.Context) ([]api.Node, error)
	GetPod(ctx context.Context, name string) (api.Pod, error)
	Exec(ctx context.Context, e api.Exec) (int, error)
	InspectPod(ctx context.Context, req *droverv1.InspectPodRequest) (*droverv1.PodInspection, error)
}

// Target is what the checks look at.
type Target struct {
	DrillID   string
	Pod       api.Pod                 // as it was before the drill
	Nodes     []string                // those on which the drill is registered
	Agent     func(node string) Agent // the agent that takes requests for a node
	Dial      func(ctx context.Context, network, address string) (net.Conn, error)
	StateLoss bool // the pod may lose its memory and connections, if the mesh reports that
}

// eachNode looks at all nodes concurrently, and names the nodes in its error. look gets the node's index in t.Nodes.
func (t Target) eachNode(ctx context.Context, look func(ctx context.Context, i int) error) error {
	if len(t.Nodes) == 0 {
		return errors.New("the drill is not registered on any node")
	}
	var problems []string
	at := func(ctx context.Context, node string) error { return look(ctx, slices.Index(t.Nodes, node)) }
	for _, a := range task.TellAll(ctx, t.Nodes, task.Bounds{Timeout: lookTimeout, AtOnce: 32}, at) {
		if a.Err != nil {
			problems = append(problems, fmt.Sprintf("%s: %v", a.Node, a.Cause()))
		}
	}
	return summarize(problems)
}

func (t Target) inspect(ctx context.Context, node string) (*droverv1.PodInspection, error) {
	seen, err := t.Agent(node).InspectPod(ctx, &droverv1.InspectPodRequest{Node: node, DrillId: t.DrillID})
	if err != nil {
		return nil, fmt.Errorf("cannot inspect the pod: %w", err)
	}
	return seen, nil
}
