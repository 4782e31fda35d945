package api

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/task"
)

// Meter measures the CPU and memory that pods and nodes use. [NewHandler] serves it if the [Backend] implements it. A Backend
// measures only its own node.
type Meter interface {
	TopPods(ctx context.Context, req *droverv1.TopPodsRequest) (*droverv1.TopPodsResponse, error)
	TopNodes(ctx context.Context, req *droverv1.TopNodesRequest) (*droverv1.TopNodesResponse, error)
}

const (
	// measureTimeout allows for a measurement, a node's wait for its disk scan, and a new connection.
	measureTimeout = 5 * time.Second
	// maxMeasuring limits how many nodes are asked at once.
	maxMeasuring = 64
)

var _ Meter = (*Client)(nil)

// TopPods implements [Meter].
func (c *Client) TopPods(ctx context.Context, req *droverv1.TopPodsRequest) (*droverv1.TopPodsResponse, error) {
	resp, err := c.usage.TopPods(ctx, req)
	return resp, c.wrapNew(err, "measure usage")
}

// TopNodes implements [Meter].
func (c *Client) TopNodes(ctx context.Context, req *droverv1.TopNodesRequest) (*droverv1.TopNodesResponse, error) {
	resp, err := c.usage.TopNodes(ctx, req)
	return resp, c.wrapNew(err, "measure usage")
}

// wrapNew is wrap for a call that older agents lack.
func (c *Client) wrapNew(err error, task string) error {
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return Errorf(FailedPrecondition, "", "%s is too old to %s", c.target.name, task).WithCure("upgrade drover there and restart the agent")
	}
	return c.wrap(err)
}

type usageHandler struct {
	*handler
	meter Meter
}

func (h usageHandler) TopPods(ctx context.Context, req *droverv1.TopPodsRequest) (*droverv1.TopPodsResponse, error) {
	if forwardedBy(ctx) != "" {
		return h.meter.TopPods(ctx, req)
	}
	nodes, err := h.nodesNamed(ctx, req.GetNode())
	if err != nil {
		return nil, err
	}
	if req.GetPod() == "" {
		nodes = slices.DeleteFunc(nodes, func(n Node) bool { return n.Pods == 0 })
	} else {
		pod, err := h.placedPod(ctx, req.GetPod())
		if err != nil {
			return nil, err
		}
		if nodes = slices.DeleteFunc(nodes, func(n Node) bool { return n.Name != pod.Node }); len(nodes) == 0 {
			return nil, Errorf(NotFound, "", "pod %s is on %s, not on %s", pod.Name, pod.Node, req.GetNode())
		}
	}
	pods, missing := measureAll(ctx, h, nodes, func(ctx context.Context, m Meter) ([]*droverv1.PodUsage, error) {
		resp, err := m.TopPods(ctx, req)
		return resp.GetPods(), err
	})
	return &droverv1.TopPodsResponse{Pods: pods, Missing: missing}, nil
}

func (h usageHandler) TopNodes(ctx context.Context, req *droverv1.TopNodesRequest) (*droverv1.TopNodesResponse, error) {
	if forwardedBy(ctx) != "" {
		return h.meter.TopNodes(ctx, req)
	}
	nodes, err := h.nodesNamed(ctx, req.GetNode())
	if err != nil {
		return nil, err
	}
	measured, missing := measureAll(ctx, h, nodes, func(ctx context.Context, m Meter) ([]*droverv1.NodeUsage, error) {
		resp, err := m.TopNodes(ctx, req)
		return resp.GetNodes(), err
	})
	return &droverv1.TopNodesResponse{Nodes: measured, Missing: missing}, nil
}

// nodesNamed returns the node of that name, or all nodes for "".
func (h *handler) nodesNamed(ctx context.Context, name string) ([]Node, error) {
	all, err := h.backend.ListNodes(ctx)
	if err != nil {
		return nil, err
	}
	nodes := slices.DeleteFunc(slices.Clone(all), func(n Node) bool { return name != "" && n.Name != name })
	if len(nodes) == 0 && name != "" {
		return nil, Errorf(NotFound, "", "no node is named %q", name).WithCure("drover node ls shows the nodes")
	}
	return nodes, nil
}

// measureAll asks the nodes concurrently. It returns their results sorted by name, and the nodes that gave none.
func measureAll[T interface{ GetName() string }](
	ctx context.Context, h usageHandler, nodes []Node, measure func(context.Context, Meter) ([]T, error),
) (all []T, missing []*droverv1.MissingNode) {
	names := namesOf(nodes)
	answers := task.AskAll(ctx, names, task.Bounds{Timeout: measureTimeout, AtOnce: maxMeasuring}, func(ctx context.Context, node string) ([]T, error) {
		if s := nodes[slices.Index(names, node)].State; s.gone() {
			return nil, errors.New("its state is " + string(s))
		} else if node == h.config.Node {
			return measure(ctx, h.meter)
		}
		return measure(ctx, h.peer(node))
	})
	for _, a := range answers {
		if a.Err != nil {
			missing = append(missing, &droverv1.MissingNode{Node: a.Node, Reason: a.Err.Error()})
		}
	}
	all = slices.Concat(answers.Values()...)
	slices.SortStableFunc(all, func(a, b T) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return all, missing
}
