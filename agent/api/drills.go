package api

import (
	"context"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
)

// Drills injects faults. [NewHandler] serves it if the [Backend] implements it. A Backend is asked only about its own node.
type Drills = droverv1connect.DrillsHandler

var _ Drills = (*Client)(nil)

// RunningDrill is the drill in a [Status].
type RunningDrill struct {
	ID      string    `json:"id"`
	Name    string    `json:"name"` // of the scenario
	Pod     string    `json:"pod"`
	Origin  string    `json:"origin"` // the node on which the command runs
	Started time.Time `json:"started"`
}

func (d *RunningDrill) toProto() *droverv1.Drill {
	if d == nil {
		return nil
	}
	return &droverv1.Drill{Id: d.ID, Name: d.Name, Pod: d.Pod, Origin: d.Origin, Started: timeToProto(d.Started)}
}

func runningDrillFromProto(d *droverv1.Drill) *RunningDrill {
	if d == nil {
		return nil
	}
	return &RunningDrill{ID: d.GetId(), Name: d.GetName(), Pod: d.GetPod(), Origin: d.GetOrigin(), Started: timeFromProto(d.GetStarted())}
}

const drillTask = "take part in a drill"

// BeginDrill registers a drill on a node, or renews the registration.
func (c *Client) BeginDrill(ctx context.Context, req *droverv1.BeginDrillRequest) (*droverv1.DrillStatus, error) {
	resp, err := c.drills.BeginDrill(ctx, req)
	return resp, c.wrapNew(err, drillTask)
}

// InjectFaults starts faults, at once or when a move reaches a point.
func (c *Client) InjectFaults(ctx context.Context, req *droverv1.InjectFaultsRequest) (*droverv1.InjectFaultsResponse, error) {
	resp, err := c.drills.InjectFaults(ctx, req)
	return resp, c.wrapNew(err, drillTask)
}

// DisarmPoints cancels the faults that wait for a point, and continues a move that is held at one.
func (c *Client) DisarmPoints(ctx context.Context, req *droverv1.DisarmPointsRequest) (*droverv1.DrillStatus, error) {
	resp, err := c.drills.DisarmPoints(ctx, req)
	return resp, c.wrapNew(err, drillTask)
}

// GetDrill returns what a node allows, and its current or last drill.
func (c *Client) GetDrill(ctx context.Context, req *droverv1.GetDrillRequest) (*droverv1.DrillStatus, error) {
	resp, err := c.drills.GetDrill(ctx, req)
	return resp, c.wrapNew(err, drillTask)
}

// InspectPod returns what a node has seen of the drill's pod.
func (c *Client) InspectPod(ctx context.Context, req *droverv1.InspectPodRequest) (*droverv1.PodInspection, error) {
	resp, err := c.drills.InspectPod(ctx, req)
	return resp, c.wrapNew(err, drillTask)
}

// EndDrill heals a drill's faults on a node, and ends its registration.
func (c *Client) EndDrill(ctx context.Context, req *droverv1.EndDrillRequest) (*droverv1.DrillStatus, error) {
	resp, err := c.drills.EndDrill(ctx, req)
	return resp, c.wrapNew(err, drillTask)
}

// HaltDrill ends any drill on all nodes.
func (c *Client) HaltDrill(ctx context.Context, req *droverv1.HaltDrillRequest) (*droverv1.HaltDrillResponse, error) {
	resp, err := c.drills.HaltDrill(ctx, req)
	return resp, c.wrapNew(err, drillTask)
}

// drillsHandler forwards the requests that name a node.
type drillsHandler struct {
	*handler
	Drills
}

// atDrillNode calls a method at the node that the request names. It does not list the nodes, which can wait for those that a
// fault has cut off.
func atDrillNode[Req interface{ GetNode() string }, Resp any](
	ctx context.Context, h drillsHandler, req Req, method func(Drills, context.Context, Req) (*Resp, error),
) (*Resp, error) {
	node := req.GetNode()
	if node == "" || node == h.config.Node {
		return method(h.Drills, ctx, req)
	}
	if _, err := h.at(ctx, node); err != nil {
		return nil, err
	}
	return method(h.peer(node), ctx, req)
}

func (h drillsHandler) BeginDrill(ctx context.Context, req *droverv1.BeginDrillRequest) (*droverv1.DrillStatus, error) {
	return atDrillNode(ctx, h, req, Drills.BeginDrill)
}

func (h drillsHandler) InjectFaults(ctx context.Context, req *droverv1.InjectFaultsRequest) (*droverv1.InjectFaultsResponse, error) {
	return atDrillNode(ctx, h, req, Drills.InjectFaults)
}

func (h drillsHandler) DisarmPoints(ctx context.Context, req *droverv1.DisarmPointsRequest) (*droverv1.DrillStatus, error) {
	return atDrillNode(ctx, h, req, Drills.DisarmPoints)
}

func (h drillsHandler) GetDrill(ctx context.Context, req *droverv1.GetDrillRequest) (*droverv1.DrillStatus, error) {
	return atDrillNode(ctx, h, req, Drills.GetDrill)
}

func (h drillsHandler) InspectPod(ctx context.Context, req *droverv1.InspectPodRequest) (*droverv1.PodInspection, error) {
	return atDrillNode(ctx, h, req, Drills.InspectPod)
}

func (h drillsHandler) EndDrill(ctx context.Context, req *droverv1.EndDrillRequest) (*droverv1.DrillStatus, error) {
	return atDrillNode(ctx, h, req, Drills.EndDrill)
}
