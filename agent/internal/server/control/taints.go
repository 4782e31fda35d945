package control

import (
	"cmp"
	"context"
	"fmt"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/state"
)

var _ droverv1connect.TaintsHandler = Backend{}

// TaintNode implements [droverv1connect.TaintsHandler].
func (h *Nodes) TaintNode(ctx context.Context, req *droverv1.TaintNodeRequest) (*droverv1.TaintNodeResponse, error) {
	name := req.GetName()
	what := "tainting node " + name
	set, setErr := parseTaints(req.GetSet())
	remove, removeErr := parseTaints(req.GetRemove())
	if err := cmp.Or(setErr, removeErr); err != nil {
		return nil, api.Errorf(api.InvalidArgument, what, "%v", err)
	}
	if _, err := h.Reader.ViewWithNode(ctx, what, name); err != nil {
		return nil, err
	}
	n, err := h.change(ctx, what, name, state.TaintNode{Name: name, Set: set, Remove: remove, Overwrite: req.GetOverwrite()})
	if err != nil {
		return nil, err
	}
	return &droverv1.TaintNodeResponse{Taints: n.Taints}, nil
}

func parseTaints(texts []string) (taints []state.Taint, err error) {
	for _, text := range texts {
		t, err := state.ParseTaint(text)
		if err != nil {
			return nil, fmt.Errorf("taint %.80q: %w", text, err)
		}
		taints = append(taints, t)
	}
	return taints, nil
}
