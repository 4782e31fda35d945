package api

import (
	"context"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// ScrubProgress is how far a scrub is.
type ScrubProgress struct {
	Kind, Name string // what is being read, as in Damage
	Done       int    // so many layers, kept pods and checkpoints
	Total      int    // of so many
	Bytes      int64  // that were read so far
}

// ScrubReport is what a node has found when it read all that it keeps.
type ScrubReport struct {
	Node        string   `json:"node"`
	Layers      int      `json:"layers"`
	KeptPods    int      `json:"kept_pods"`   // that have left, and whose files are kept for their return
	Checkpoints int      `json:"checkpoints"` // standbys too
	Bytes       int64    `json:"bytes"`
	Damaged     []Damage `json:"damaged"`
}

// Damage is something that isn't as it was stored.
type Damage struct {
	Kind    string  `json:"kind"` // "layer", "kept pod", "checkpoint" or "standby"
	Name    string  `json:"name"` // of a layer its digest; of the files and memory of a standby its pod's
	Reason  string  `json:"reason"`
	Outcome Outcome `json:"outcome"`
	Cure    string  `json:"cure"` // of what stays
}

// Outcome is what became of something that was damaged.
type Outcome string

// The outcomes.
const (
	Mended  Outcome = "mended"
	Removed Outcome = "removed" // nothing needs it, or it comes anew by itself
	Stays   Outcome = "stays"   // something needs it, or it is all that there is
)

func (h volumesHandler) Scrub(ctx context.Context, req *droverv1.ScrubRequest, stream *connect.ServerStream[droverv1.ScrubResponse]) error {
	at, err := h.atNode(ctx, req.GetNode())
	if err != nil {
		return err
	}
	report, err := at.Scrub(ctx, req.GetNode(), func(p ScrubProgress) {
		// Who doesn't hear it has gone, and ends ctx.
		_ = stream.Send(&droverv1.ScrubResponse{Part: &droverv1.ScrubResponse_Progress{Progress: &droverv1.ScrubProgress{
			Kind: p.Kind, Name: p.Name, Done: int64(p.Done), Total: int64(p.Total), Bytes: p.Bytes,
		}}})
	})
	if err != nil {
		return err
	}
	return stream.Send(&droverv1.ScrubResponse{Part: &droverv1.ScrubResponse_Report{Report: &droverv1.ScrubReport{
		Node: report.Node, Layers: int64(report.Layers), KeptPods: int64(report.KeptPods), Checkpoints: int64(report.Checkpoints), Bytes: report.Bytes,
		Damaged: each(report.Damaged, func(d Damage) *droverv1.Damage {
			return &droverv1.Damage{Kind: d.Kind, Name: d.Name, Reason: d.Reason, Outcome: string(d.Outcome), Cure: d.Cure}
		}),
	}}})
}

// Scrub has a node read all that it keeps.
func (c *Client) Scrub(ctx context.Context, node string, progress func(ScrubProgress)) (ScrubReport, error) {
	stream, err := c.volumes.Scrub(ctx, &droverv1.ScrubRequest{Node: node})
	if err != nil {
		return ScrubReport{}, c.wrap(err)
	}
	defer func() { _ = stream.Close() }() // its error would only repeat the first
	for stream.Receive() {
		switch part := stream.Msg().GetPart().(type) {
		case *droverv1.ScrubResponse_Progress:
			p := part.Progress
			progress(ScrubProgress{Kind: p.GetKind(), Name: p.GetName(), Done: int(p.GetDone()), Total: int(p.GetTotal()), Bytes: p.GetBytes()})
		case *droverv1.ScrubResponse_Report:
			r := part.Report
			return ScrubReport{
				Node: r.GetNode(), Layers: int(r.GetLayers()), KeptPods: int(r.GetKeptPods()), Checkpoints: int(r.GetCheckpoints()), Bytes: r.GetBytes(),
				Damaged: each(r.GetDamaged(), func(d *droverv1.Damage) Damage {
					return Damage{Kind: d.GetKind(), Name: d.GetName(), Reason: d.GetReason(), Outcome: Outcome(d.GetOutcome()), Cure: d.GetCure()}
				}),
			}, nil
		}
	}
	if err := stream.Err(); err != nil {
		return ScrubReport{}, c.wrap(err)
	}
	return ScrubReport{}, Errorf(Unavailable, "scrubbing", "%s ended the stream without a report", c.target.name).WithCure("try again")
}
