package api

import (
	"bufio"
	"context"
	"errors"
	"io"
	"time"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// Archives is a backend that copies volumes out of the mesh and into it, as tar. It asks other nodes itself.
type Archives interface {
	// ExportVolume writes a volume as it was at one moment.
	ExportVolume(ctx context.Context, name string, archive io.Writer) (VolumeExport, error)
	// ImportVolume makes a new volume on a node, "" being the asked one.
	ImportVolume(ctx context.Context, name, node string, archive io.Reader) (Volume, error)
	// UnpackVolume stores the files of an import on the asked node, and returns their name for the record of the volume.
	UnpackVolume(ctx context.Context, name string, archive io.Reader) (string, error)
}

// VolumeExport describes the archive of a volume.
type VolumeExport struct {
	Name     string    `json:"name"`
	Node     string    `json:"node"`
	Taken    time.Time `json:"taken"`
	Pods     []string  `json:"pods"` // that can write it, and were paused
	PausedMS float64   `json:"paused_ms"`
	Size     int64     `json:"size"` // of the tar, in bytes; a [Client] counts it
}

type archivesHandler struct{ backend Archives }

func (h archivesHandler) ExportVolume(ctx context.Context, req *droverv1.ExportVolumeRequest, stream *connect.ServerStream[droverv1.ExportVolumeResponse]) error {
	w := bufio.NewWriterSize(chunkWriter(func(p []byte) error {
		return stream.Send(&droverv1.ExportVolumeResponse{Part: &droverv1.ExportVolumeResponse_Data{Data: p}})
	}), chunkSize)
	e, err := h.backend.ExportVolume(ctx, req.GetName(), w)
	if err == nil {
		err = w.Flush()
	}
	if err != nil {
		return err
	}
	summary := &droverv1.VolumeExport{Node: e.Node, Taken: timeToProto(e.Taken), Pods: e.Pods, PausedMs: e.PausedMS}
	return stream.Send(&droverv1.ExportVolumeResponse{Part: &droverv1.ExportVolumeResponse_Summary{Summary: summary}})
}

type importStream = connect.ClientStream[droverv1.ImportVolumeRequest]

func openImport(stream *importStream) (*droverv1.ImportVolumeHeader, io.Reader, error) {
	if !stream.Receive() || stream.Msg().GetHeader() == nil {
		return nil, nil, errors.Join(stream.Err(), Errorf(InvalidArgument, "importing a volume", "the stream has no header"))
	}
	return stream.Msg().GetHeader(), readChunks(stream, (*droverv1.ImportVolumeRequest).GetData), nil
}

func (h archivesHandler) ImportVolume(ctx context.Context, stream *importStream) (*droverv1.ImportVolumeResponse, error) {
	header, archive, err := openImport(stream)
	if err != nil {
		return nil, err
	}
	v, err := h.backend.ImportVolume(ctx, header.GetName(), header.GetNode(), archive)
	return &droverv1.ImportVolumeResponse{Node: v.Node}, err
}

func (h archivesHandler) UnpackVolume(ctx context.Context, stream *importStream) (*droverv1.ImportVolumeResponse, error) {
	header, archive, err := openImport(stream)
	if err != nil {
		return nil, err
	}
	name, err := h.backend.UnpackVolume(ctx, header.GetName(), archive)
	return &droverv1.ImportVolumeResponse{Copy: name}, err
}

// ExportVolume implements [Archives]. After an error, what was written is incomplete.
func (c *Client) ExportVolume(ctx context.Context, name string, archive io.Writer) (VolumeExport, error) {
	what, e := "exporting volume "+name, VolumeExport{Name: name}
	stream, err := c.archives.ExportVolume(ctx, &droverv1.ExportVolumeRequest{Name: name})
	if err != nil {
		return e, c.wrapArchive(what, err)
	}
	defer func() { _ = stream.Close() }() // its error would only repeat the first
	for stream.Receive() {
		if s := stream.Msg().GetSummary(); s != nil {
			e.Node, e.Taken, e.Pods, e.PausedMS = s.GetNode(), timeFromProto(s.GetTaken()), append([]string{}, s.GetPods()...), s.GetPausedMs()
			continue
		}
		n, err := archive.Write(stream.Msg().GetData())
		if e.Size += int64(n); err != nil {
			return e, Errorf(FailedPrecondition, what, "%w", err)
		}
	}
	if stream.Err() == nil && e.Node == "" {
		return e, Errorf(Unavailable, what, "%s has not sent all of it", c.target.name).WithCure("try again")
	}
	return e, c.wrapArchive(what, stream.Err())
}

// ImportVolume implements [Archives].
func (c *Client) ImportVolume(ctx context.Context, name, node string, archive io.Reader) (Volume, error) {
	resp, err := c.sendVolume(ctx, c.archives.ImportVolume, &droverv1.ImportVolumeHeader{Name: name, Node: node}, archive)
	return Volume{Name: name, Node: resp.GetNode()}, err
}

// UnpackVolume implements [Archives].
func (c *Client) UnpackVolume(ctx context.Context, name string, archive io.Reader) (string, error) {
	resp, err := c.sendVolume(ctx, c.archives.UnpackVolume, &droverv1.ImportVolumeHeader{Name: name}, archive)
	return resp.GetCopy(), err
}

type importCall = func(context.Context) (*connect.ClientStreamForClientSimple[droverv1.ImportVolumeRequest, droverv1.ImportVolumeResponse], error)

func (c *Client) sendVolume(ctx context.Context, open importCall, header *droverv1.ImportVolumeHeader, archive io.Reader) (*droverv1.ImportVolumeResponse, error) {
	what := "importing volume " + header.GetName()
	resp, err := upload[droverv1.ImportVolumeRequest, droverv1.ImportVolumeResponse]{
		what: what, open: open, header: &droverv1.ImportVolumeRequest{Part: &droverv1.ImportVolumeRequest_Header{Header: header}},
		chunk: func(p []byte) *droverv1.ImportVolumeRequest {
			return &droverv1.ImportVolumeRequest{Part: &droverv1.ImportVolumeRequest_Data{Data: p}}
		},
	}.send(ctx, archive)
	return resp, c.wrapArchive(what, err)
}

func (c *Client) wrapArchive(what string, err error) error {
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return Errorf(FailedPrecondition, what, "%s is too old for that", c.target.name).WithCure("upgrade drover there")
	}
	return c.wrap(err)
}
