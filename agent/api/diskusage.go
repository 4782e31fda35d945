package api

import (
	"context"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// DiskUsage is what takes the room in the state directory of a node, in bytes on its disk.
type DiskUsage struct {
	Node        string `json:"node"`
	Images      int64  `json:"images"`
	Pods        int64  `json:"pods"` // their writable layers, volumes and logs
	Kept        int64  `json:"kept"` // of pods that have left
	Standbys    int64  `json:"standbys"`
	Checkpoints int64  `json:"checkpoints"`
	Other       int64  `json:"other"`
	Used        int64  `json:"used"`  // all of those
	Limit       int64  `json:"limit"` // its diskLimit; 0 is none
	Free        int64  `json:"free"`  // on that disk, whatever the limit
}

func (h volumesHandler) DiskUsage(ctx context.Context, req *droverv1.DiskUsageRequest) (*droverv1.DiskUsageResponse, error) {
	at, err := h.atNode(ctx, req.GetNode())
	if err != nil {
		return nil, err
	}
	u, err := at.DiskUsage(ctx, req.GetNode())
	return &droverv1.DiskUsageResponse{
		Node: u.Node, Images: u.Images, Pods: u.Pods, Kept: u.Kept, Standbys: u.Standbys, Checkpoints: u.Checkpoints, Other: u.Other,
		Used: u.Used, Limit: u.Limit, Free: u.Free,
	}, err
}

// DiskUsage has a node count what is in its state directory.
func (c *Client) DiskUsage(ctx context.Context, node string) (DiskUsage, error) {
	u, err := c.volumes.DiskUsage(ctx, &droverv1.DiskUsageRequest{Node: node})
	return DiskUsage{
		Node: u.GetNode(), Images: u.GetImages(), Pods: u.GetPods(), Kept: u.GetKept(), Standbys: u.GetStandbys(), Checkpoints: u.GetCheckpoints(), Other: u.GetOther(),
		Used: u.GetUsed(), Limit: u.GetLimit(), Free: u.GetFree(),
	}, c.wrap(err)
}
