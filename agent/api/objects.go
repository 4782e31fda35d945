package api

import (
	"cmp"
	"context"
	"slices"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
)

// maxObjectsMessage bounds a message of the Objects service, which may hold every manifest of an application.
const maxObjectsMessage = 32 << 20

// The actions of a [droverv1.ObjectChange].
const (
	ObjectCreated    = "created"
	ObjectConfigured = "configured"
	ObjectUnchanged  = "unchanged"
	ObjectScaled     = "scaled"
	ObjectRestarted  = "restarted"
	ObjectRolledBack = "rolled back"
	ObjectDeleted    = "deleted"
	ObjectNotFound   = "not found"
)

// Objects stores applied manifests. [NewHandler] serves it if the [Backend] implements it.
type Objects interface {
	droverv1connect.ObjectsHandler
	// WaitingPods returns the applied pods that have no node yet.
	WaitingPods() []Pod
	// RemoveAppliedPod deletes a pod's object and waits until the pod is gone. It returns false if the pod has no object.
	RemoveAppliedPod(ctx context.Context, name string) (bool, error)
}

// ApplyObjects creates or updates objects.
func (c *Client) ApplyObjects(ctx context.Context, req *droverv1.ApplyObjectsRequest) (*droverv1.ApplyObjectsResponse, error) {
	resp, err := c.objects.ApplyObjects(ctx, req)
	return resp, c.wrap(err)
}

// DeleteObjects deletes objects. One that does not exist has the action [ObjectNotFound].
func (c *Client) DeleteObjects(ctx context.Context, req *droverv1.DeleteObjectsRequest) (*droverv1.DeleteObjectsResponse, error) {
	resp, err := c.objects.DeleteObjects(ctx, req)
	return resp, c.wrap(err)
}

// ListObjects returns objects of one kind.
func (c *Client) ListObjects(ctx context.Context, req *droverv1.ListObjectsRequest) (*droverv1.ListObjectsResponse, error) {
	resp, err := c.objects.ListObjects(ctx, req)
	return resp, c.wrap(err)
}

// ScaleObject sets a workload's replicas.
func (c *Client) ScaleObject(ctx context.Context, req *droverv1.ScaleObjectRequest) (*droverv1.ScaleObjectResponse, error) {
	resp, err := c.objects.ScaleObject(ctx, req)
	return resp, c.wrap(err)
}

func (h *handler) waitingPods() []Pod {
	if objects, ok := h.backend.(Objects); ok {
		return objects.WaitingPods()
	}
	return nil
}

// listPods returns this node's pods, or all pods including those that wait for a node.
func (h *handler) listPods(ctx context.Context, local bool) ([]Pod, error) {
	var waiting []Pod
	if !local {
		waiting = h.waitingPods() // first, so that a pod which is placed meanwhile is not missed
	}
	pods, err := h.backend.ListPods(ctx, local)
	if err != nil || len(waiting) == 0 {
		return pods, err
	}
	pods = append(pods, waiting...)
	slices.SortStableFunc(pods, func(a, b Pod) int { return cmp.Compare(a.Name, b.Name) })
	return slices.CompactFunc(pods, func(a, b Pod) bool { return a.Name == b.Name }), nil
}

// findPod returns a pod, which has no node if it still waits for one.
func (h *handler) findPod(ctx context.Context, name string) (Pod, error) {
	pod, err := h.backend.GetPod(ctx, name)
	if err == nil || AsError(err).Code != NotFound {
		return pod, err
	}
	for _, p := range h.waitingPods() {
		if p.Name == name {
			return p, nil
		}
	}
	return h.backend.GetPod(ctx, name) // it may have been placed meanwhile
}

// placedPod is findPod for a request that needs the pod's node.
func (h *handler) placedPod(ctx context.Context, name string) (Pod, error) {
	p, err := h.findPod(ctx, name)
	if err == nil && p.Node == "" && p.Phase == PodPending {
		err = Errorf(FailedPrecondition, "", "pod %s has not started: %s", name, p.Reason)
	}
	return p, err
}
