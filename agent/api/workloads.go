package api

import (
	"context"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// FindPods returns the pods that match a selector, or belong to an object.
func (c *Client) FindPods(ctx context.Context, req *droverv1.FindPodsRequest) ([]*droverv1.FoundPod, error) {
	resp, err := c.workloads.FindPods(ctx, req)
	return resp.GetPods(), c.wrapNew(err, "find pods by their labels or workload")
}

// ListRevisions returns a workload's pod templates, oldest first.
func (c *Client) ListRevisions(ctx context.Context, workload *droverv1.ObjectRef) (*droverv1.ListRevisionsResponse, error) {
	resp, err := c.workloads.ListRevisions(ctx, &droverv1.ListRevisionsRequest{Object: workload})
	return resp, c.wrapNew(err, "keep earlier templates")
}

// UndoRollout gives a workload the template of a revision.
func (c *Client) UndoRollout(ctx context.Context, workload *droverv1.ObjectRef, revision int64) (*droverv1.RolloutResponse, error) {
	resp, err := c.workloads.UndoRollout(ctx, &droverv1.UndoRolloutRequest{Object: workload, Revision: revision})
	return resp, c.wrapNew(err, "undo a rollout")
}

// RestartRollout replaces a workload's pods.
func (c *Client) RestartRollout(ctx context.Context, workload *droverv1.ObjectRef) (*droverv1.RolloutResponse, error) {
	resp, err := c.workloads.RestartRollout(ctx, &droverv1.RestartRolloutRequest{Object: workload})
	return resp, c.wrapNew(err, "restart a workload")
}
