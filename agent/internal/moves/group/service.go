package group

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"connectrpc.com/connect"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// Limits on a request, in bytes.
const (
	maxSelector = 4096
	maxID       = 253
)

// Service serves the API for groups.
type Service struct {
	*Coordinator
	Readiness func() cluster.Readiness
	Measurer  *cluster.Measurer
}

func invalid(field, why string) error {
	return &api.Error{Code: api.InvalidArgument, What: "moving a group", Violations: []api.Violation{{Field: field, Why: why}}}
}

// SelectPods leaves out pods that are stopped or being removed.
func (s Service) SelectPods(ctx context.Context, req *droverv1.SelectPodsRequest) (*droverv1.SelectPodsResponse, error) {
	if len(req.GetSelector()) > maxSelector {
		return nil, invalid("selector", fmt.Sprintf("is longer than %d bytes", maxSelector))
	}
	selector, err := labels.Parse(req.GetSelector())
	if err != nil {
		return nil, invalid("selector", err.Error())
	}
	if selector.Empty() { // probably an unset shell variable, and it would match every pod
		return nil, invalid("selector", "is empty: name labels, such as app=shop")
	}
	v, err := s.Dispatch.View(ctx)
	if err != nil {
		return nil, err
	}
	resp := &droverv1.SelectPodsResponse{}
	for _, p := range v.Pods() {
		if !p.Deleting && !p.Stopped && selector.Matches(labels.Set(v.PodLabels(p.Name))) && NamespaceOf(p) == cmp.Or(req.GetNamespace(), state.DefaultNamespace) {
			resp.Pods = append(resp.Pods, p.Name)
		}
	}
	return resp, nil
}

// NamespaceOf returns the namespace of a pod.
func NamespaceOf(p state.Pod) string {
	var manifest struct {
		Metadata struct {
			Namespace string `json:"namespace"`
		} `json:"metadata"`
	}
	_ = json.Unmarshal(p.Manifest, &manifest) // it was validated when the pod was created
	return cmp.Or(manifest.Metadata.Namespace, state.DefaultNamespace)
}

// MigrateGroup chooses the targets and moves the pods.
func (s Service) MigrateGroup(ctx context.Context, req *droverv1.MigrateGroupRequest, stream *connect.ServerStream[droverv1.MigrateGroupResponse]) error {
	return api.StreamGroup(req, stream, func(r api.GroupRequest, progress api.GroupProgress) (api.GroupReport, error) {
		members, err := s.members(ctx, r)
		if err != nil {
			return api.GroupReport{}, err
		}
		if r.DryRun {
			return s.dryRun(ctx, members, r.Options)
		}
		plan, err := s.open(ctx, members)
		if err != nil {
			return api.GroupReport{}, err
		}
		progress.Grouped(plan)
		r.Options.Outlast = true
		return s.run(context.WithoutCancel(ctx), plan, members, r.Options, func(pod string) api.Progress { return memberProgress{progress, pod} })
	})
}

func (s Service) members(ctx context.Context, r api.GroupRequest) ([]Member, error) {
	if r.To == "" {
		return nil, invalid("to", "is missing: a node or a site")
	}
	if len(r.Pods) == 0 || len(r.Pods) > state.MaxGroup {
		return nil, invalid("pods", fmt.Sprintf("a group has 1 to %d pods, not %d", state.MaxGroup, len(r.Pods)))
	}
	v, err := s.Dispatch.View(ctx)
	if err != nil {
		return nil, err
	}
	var pods []state.Pod
	for _, name := range slices.Compact(slices.Sorted(slices.Values(r.Pods))) {
		p, ok := v.Pod(name)
		if !ok {
			return nil, api.Errorf(api.NotFound, "moving a group", "there is no pod %.253q", name).WithCure("drover pod ls shows the pods")
		}
		if p.Migration != "" {
			return nil, api.Errorf(api.FailedPrecondition, "moving a group", "pod %s is being moved", name).WithCure("try again when that has ended")
		}
		pods = append(pods, p)
	}
	members, err := Place(v, withSharers(v, pods), state.Request{To: r.To, Ready: s.Measurer.ForArrivals(s.Readiness()), Measured: s.Measurer.Fresh(ctx)})
	if err != nil {
		return nil, cluster.Unchanged(err)
	}
	return members, nil
}

// CancelGroup aborts a group, whichever node coordinates it.
func (s Service) CancelGroup(ctx context.Context, req *droverv1.CancelGroupRequest) (*droverv1.CancelGroupResponse, error) {
	if len(req.GetId()) > maxID {
		return nil, invalid("id", fmt.Sprintf("is longer than %d bytes", maxID))
	}
	return &droverv1.CancelGroupResponse{}, s.abort(ctx, req.GetId(), migrate.ErrCancelled.Error())
}

type memberProgress struct {
	api.GroupProgress
	pod string
}

func (p memberProgress) Event(e api.Event) { p.GroupProgress.Event(p.pod, e) }
