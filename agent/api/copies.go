package api

import (
	"context"
	"time"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// A SavedCopy is a set of files that no pod uses, such as those that a failover has left on the old node.
type SavedCopy struct {
	Name    string    `json:"name"`
	Kind    string    `json:"kind"` // left, files or standby
	Node    string    `json:"node"`
	Volume  string    `json:"volume,omitempty"` // empty for a pod's own files
	Pod     string    `json:"pod"`
	Time    time.Time `json:"time"` // of the failover, or of the standby
	Bytes   int64     `json:"bytes"`
	Pending bool      `json:"pending"` // the node has not set the files aside yet
}

// ListCopies returns the copies in the mesh. An agent that predates them has none.
func (c *Client) ListCopies(ctx context.Context) ([]SavedCopy, error) {
	resp, err := c.copies.ListCopies(ctx, &droverv1.ListCopiesRequest{})
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		err = nil
	}
	return each(resp.GetCopies(), func(s *droverv1.SavedCopy) SavedCopy {
		return SavedCopy{
			Name: s.GetName(), Kind: s.GetKind(), Node: s.GetNode(), Volume: s.GetVolume(), Pod: s.GetPod(),
			Time: timeFromProto(s.GetTime()), Bytes: s.GetBytes(), Pending: s.GetPending(),
		}
	}), c.wrap(err)
}

// RecoverCopy makes a new volume of a copy.
func (c *Client) RecoverCopy(ctx context.Context, name, volume string) (Volume, error) {
	resp, err := c.copies.RecoverCopy(ctx, &droverv1.RecoverCopyRequest{Name: name, Volume: volume})
	return Volume{Name: volume, Node: resp.GetNode()}, c.wrap(err)
}

// RemoveCopy deletes a copy. Its node may be down.
func (c *Client) RemoveCopy(ctx context.Context, name string) error {
	_, err := c.copies.RemoveCopy(ctx, &droverv1.RemoveCopyRequest{Name: name})
	return c.wrap(err)
}
