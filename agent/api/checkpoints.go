package api

import (
	"context"
	"errors"
	"io"
	"time"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/task"
)

// Checkpoints makes, shows and removes checkpoints, and has pods begin from them. A Backend is asked only for what its own node keeps, or,
// to restore one, shall get.
type Checkpoints interface {
	// CreateCheckpoint makes a checkpoint of a pod, which runs on, on its node; name "" is one of the pod's name and the time.
	CreateCheckpoint(ctx context.Context, pod, name string) (Checkpoint, error)
	// ListCheckpoints returns all checkpoints of the mesh, or those of the asked node only. The caller owns the slice.
	ListCheckpoints(ctx context.Context, local bool) ([]Checkpoint, error)
	// RestoreCheckpoint replaces a pod by what it was at a checkpoint, or makes it if it is gone, on a node, "" being the one that
	// keeps the checkpoint. It returns when the pod runs.
	RestoreCheckpoint(ctx context.Context, name, node string) (Pod, error)
	RemoveCheckpoint(ctx context.Context, name string) error
	// ExportCheckpoint writes a checkpoint as an archive.
	ExportCheckpoint(ctx context.Context, name string, archive io.Writer) error
	// ImportCheckpoint takes an archive to its end. An error of the reader other than io.EOF means that it was cut: nothing is kept.
	ImportCheckpoint(ctx context.Context, name, node string, archive io.Reader) (Checkpoint, error)
}

// Checkpoint is what a pod had in memory and in its files at one moment.
type Checkpoint struct {
	Name     string    `json:"name"`
	Pod      string    `json:"pod"`
	Node     string    `json:"node"` // keeps it
	Taken    time.Time `json:"taken"`
	PausedMS float64   `json:"paused_ms"` // for how long the pod stood still
	Size     int64     `json:"size"`      // bytes
	Warnings Warnings  `json:"warnings"`  // what it has not kept of the pod
}

type checkpointsHandler struct{ *handler }

func (h checkpointsHandler) Create(ctx context.Context, req *droverv1.CreateCheckpointRequest) (*droverv1.CreateCheckpointResponse, error) {
	at, err := h.atOwner(ctx, req.GetPod())
	if err != nil {
		return nil, err
	}
	c, err := at.CreateCheckpoint(ctx, req.GetPod(), req.GetName())
	if err != nil {
		return nil, err
	}
	return &droverv1.CreateCheckpointResponse{Checkpoint: checkpointToProto(c)}, nil
}

func (h checkpointsHandler) List(ctx context.Context, req *droverv1.ListCheckpointsRequest) (*droverv1.ListCheckpointsResponse, error) {
	all, err := h.backend.ListCheckpoints(ctx, true)
	if err != nil {
		return nil, err
	}
	var theirs []Checkpoint
	var silent []string
	if !req.GetLocal() {
		if theirs, silent, err = h.ofPeers(ctx); err != nil {
			return nil, err
		}
	}
	return &droverv1.ListCheckpointsResponse{Checkpoints: each(append(all, theirs...), checkpointToProto), Silent: silent}, nil
}

// ofPeers asks the other nodes for their checkpoints.
func (h checkpointsHandler) ofPeers(ctx context.Context) (all []Checkpoint, silent []string, err error) {
	return ofPeers(ctx, h.handler, func(ctx context.Context, peer *Client) ([]Checkpoint, error) { return peer.ListCheckpoints(ctx, true) })
}

// keeper returns who answers for the node that keeps a checkpoint, and its name: this one, if several do.
func (h checkpointsHandler) keeper(ctx context.Context, name string) (API, string, error) {
	here, err := h.backend.ListCheckpoints(ctx, true)
	if err != nil {
		return nil, "", err
	}
	var theirs []Checkpoint
	var silent []string
	if !hasCheckpoint(here, name) && forwardedBy(ctx) == "" {
		if theirs, silent, err = h.ofPeers(ctx); err != nil {
			return nil, "", err
		}
	}
	for _, c := range append(here, theirs...) {
		if c.Name == name {
			at, err := h.at(ctx, c.Node)
			return at, c.Node, err
		}
	}
	return nil, "", Errorf(NotFound, "looking for checkpoint "+name, "no node that answers has it%s", task.NameSilent(silent)).WithCure("drover checkpoint ls shows them")
}

func hasCheckpoint(all []Checkpoint, name string) bool {
	for _, c := range all {
		if c.Name == name {
			return true
		}
	}
	return false
}

func (h checkpointsHandler) Restore(ctx context.Context, req *droverv1.RestoreCheckpointRequest) (*droverv1.RestoreCheckpointResponse, error) {
	node := req.GetNode()
	at, err := h.atNode(ctx, node)
	if node == "" {
		at, node, err = h.keeper(ctx, req.GetName())
	}
	if err != nil {
		return nil, err
	}
	pod, err := at.RestoreCheckpoint(ctx, req.GetName(), node)
	if err != nil {
		return nil, err
	}
	return &droverv1.RestoreCheckpointResponse{Pod: podToProto(pod)}, nil
}

func (h checkpointsHandler) Remove(ctx context.Context, req *droverv1.RemoveCheckpointRequest) (*droverv1.RemoveCheckpointResponse, error) {
	at, _, err := h.keeper(ctx, req.GetName())
	if err != nil {
		return nil, err
	}
	return &droverv1.RemoveCheckpointResponse{}, at.RemoveCheckpoint(ctx, req.GetName())
}

func (h checkpointsHandler) Export(ctx context.Context, req *droverv1.ExportCheckpointRequest, stream *connect.ServerStream[droverv1.ExportCheckpointResponse]) error {
	at, _, err := h.keeper(ctx, req.GetName())
	if err != nil {
		return err
	}
	return at.ExportCheckpoint(ctx, req.GetName(), chunkWriter(func(p []byte) error { return stream.Send(&droverv1.ExportCheckpointResponse{Data: p}) }))
}

func (h checkpointsHandler) Import(ctx context.Context, stream *connect.ClientStream[droverv1.ImportCheckpointRequest]) (*droverv1.ImportCheckpointResponse, error) {
	if !stream.Receive() {
		return nil, errors.Join(stream.Err(), Errorf(InvalidArgument, "importing a checkpoint", "the stream has no header"))
	}
	header := stream.Msg().GetHeader()
	at, err := h.atNode(ctx, header.GetNode())
	if err != nil {
		return nil, err
	}
	c, err := at.ImportCheckpoint(ctx, header.GetName(), header.GetNode(), readChunks(stream, (*droverv1.ImportCheckpointRequest).GetData))
	if err != nil {
		return nil, err
	}
	return &droverv1.ImportCheckpointResponse{Checkpoint: checkpointToProto(c)}, nil
}

// CreateCheckpoint makes a checkpoint of a pod, which runs on.
func (c *Client) CreateCheckpoint(ctx context.Context, pod, name string) (Checkpoint, error) {
	resp, err := c.checkpoints.Create(ctx, &droverv1.CreateCheckpointRequest{Pod: pod, Name: name})
	return checkpointFromProto(resp.GetCheckpoint()), c.wrap(err)
}

// ListCheckpoints returns all checkpoints, or those of the asked node only.
func (c *Client) ListCheckpoints(ctx context.Context, local bool) ([]Checkpoint, error) {
	resp, err := c.checkpoints.List(ctx, &droverv1.ListCheckpointsRequest{Local: local})
	return each(resp.GetCheckpoints(), checkpointFromProto), c.wrap(err)
}

// SurveyCheckpoints returns the checkpoints of all nodes, and names the nodes that did not answer.
func (c *Client) SurveyCheckpoints(ctx context.Context) (all []Checkpoint, silent []string, err error) {
	resp, err := c.checkpoints.List(ctx, &droverv1.ListCheckpointsRequest{})
	return each(resp.GetCheckpoints(), checkpointFromProto), append([]string{}, resp.GetSilent()...), c.wrap(err)
}

// RestoreCheckpoint has a pod begin from a checkpoint, and returns it when it runs.
func (c *Client) RestoreCheckpoint(ctx context.Context, name, node string) (Pod, error) {
	resp, err := c.checkpoints.Restore(ctx, &droverv1.RestoreCheckpointRequest{Name: name, Node: node})
	return podFromProto(resp.GetPod()), c.wrap(err)
}

// RemoveCheckpoint deletes a checkpoint.
func (c *Client) RemoveCheckpoint(ctx context.Context, name string) error {
	_, err := c.checkpoints.Remove(ctx, &droverv1.RemoveCheckpointRequest{Name: name})
	return c.wrap(err)
}

// ExportCheckpoint writes a checkpoint as an archive.
func (c *Client) ExportCheckpoint(ctx context.Context, name string, archive io.Writer) error {
	stream, err := c.checkpoints.Export(ctx, &droverv1.ExportCheckpointRequest{Name: name})
	if err != nil {
		return c.wrap(err)
	}
	defer func() { _ = stream.Close() }() // its error would only repeat the first
	for stream.Receive() {
		if _, err := archive.Write(stream.Msg().GetData()); err != nil {
			return AsError(err)
		}
	}
	return c.wrap(stream.Err())
}

// ImportCheckpoint sends an archive to a node. If reading it fails, the node keeps nothing of it.
func (c *Client) ImportCheckpoint(ctx context.Context, name, node string, archive io.Reader) (Checkpoint, error) {
	header := &droverv1.ImportCheckpointHeader{Name: name, Node: node}
	resp, err := upload[droverv1.ImportCheckpointRequest, droverv1.ImportCheckpointResponse]{
		what:   "importing a checkpoint",
		open:   c.checkpoints.Import,
		header: &droverv1.ImportCheckpointRequest{Part: &droverv1.ImportCheckpointRequest_Header{Header: header}},
		chunk: func(p []byte) *droverv1.ImportCheckpointRequest {
			return &droverv1.ImportCheckpointRequest{Part: &droverv1.ImportCheckpointRequest_Data{Data: p}}
		},
	}.send(ctx, archive)
	return checkpointFromProto(resp.GetCheckpoint()), c.wrap(err)
}

func checkpointToProto(c Checkpoint) *droverv1.Checkpoint {
	return &droverv1.Checkpoint{Name: c.Name, Pod: c.Pod, Node: c.Node, Taken: timeToProto(c.Taken), PausedMs: c.PausedMS, Size: c.Size, Warnings: c.Warnings.List()}
}

func checkpointFromProto(c *droverv1.Checkpoint) Checkpoint {
	return Checkpoint{
		Name: c.GetName(), Pod: c.GetPod(), Node: c.GetNode(), Taken: timeFromProto(c.GetTaken()), PausedMS: c.GetPausedMs(), Size: c.GetSize(),
		Warnings: JoinWarnings(c.GetWarnings()),
	}
}
