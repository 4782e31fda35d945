package podapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/pods/sleeper"
	"github.com/drover-mesh/drover/state"
)

// Sleeping implements the API's service of that name.
type Sleeping struct {
	Pods       *Pods
	Peers      *http.Client
	Kubernetes bool // this node's pods are the kubelet's
}

// maxWakeMoves limits how often a request follows a pod that moves before it wakes.
const maxWakeMoves = 3

// Sleep puts a pod to sleep, on whichever node it runs.
func (s Sleeping) Sleep(ctx context.Context, req *droverv1.SleepRequest) (*droverv1.SleepResponse, error) {
	out, err := s.atOwner(ctx, "putting pod "+req.GetName()+" to sleep", req.GetName(), (*api.Client).SleepPod, s.Pods.Sleeper.Sleep)
	return &droverv1.SleepResponse{Pod: out.Proto()}, err
}

// Wake wakes a pod, on whichever node it sleeps.
func (s Sleeping) Wake(ctx context.Context, req *droverv1.WakeRequest) (*droverv1.WakeResponse, error) {
	what := "waking pod " + req.GetName()
	wake := func(ctx context.Context, p state.Pod) error {
		if p.Stopped {
			return api.Errorf(api.FailedPrecondition, what, "it is stopped").WithCure("run drover pod start " + p.Name)
		}
		release, err := s.Pods.Sleeper.Wake(ctx, p, "drover pod wake")
		if err != nil {
			return err
		}
		release()
		if why := s.Pods.Teardown.Failure(p.UID); why != "" {
			return api.Errorf(api.FailedPrecondition, what, "%s", why).
				WithCure(fmt.Sprintf("to restart it on its files: drover pod stop %s, then drover pod start %[1]s", p.Name))
		}
		return nil
	}
	for moves := 0; ; moves++ {
		out, err := s.atOwner(ctx, what, req.GetName(), (*api.Client).WakePod, wake)
		moved := errors.Is(err, sleeper.ErrMoved) || err != nil && api.AsError(err).Why == sleeper.ErrMoved.Error()
		if !moved || moves == maxWakeMoves || api.PeerOf(ctx) != "" {
			return &droverv1.WakeResponse{Pod: out.Proto()}, err
		}
		s.Pods.Proposer.CatchUp(ctx)
	}
}

func (s Sleeping) atOwner(
	ctx context.Context, what, name string, remote func(*api.Client, context.Context, string) (api.Pod, error), local func(context.Context, state.Pod) error,
) (api.Pod, error) {
	const instead = "the kubelet's pods can't sleep yet; scale their workload down"
	self := s.Pods.Node.Name
	p, err := s.Pods.Reader.HostPod(ctx, name, what, instead)
	switch {
	case err != nil && s.Kubernetes && api.AsError(err).Code == api.NotFound: // the mesh knows such a pod only after its first move
		return api.Pod{}, api.Errorf(api.FailedPrecondition, what, "%s is a Kubernetes node", self).WithCure(instead)
	case err != nil:
		return api.Pod{}, err
	case p.Node != self && api.PeerOf(ctx) == "":
		return remote(api.NewPeerClient(s.Peers, self, p.Node), ctx, name)
	}
	if err := local(ctx, p); err != nil {
		return api.Pod{}, err
	}
	return s.Pods.Describe(p), nil
}

// describeAsleep completes the description of a sleeping pod. It stays ready unless it can't wake.
func describeAsleep(p state.Pod, out api.Pod) api.Pod {
	for i := range out.Containers {
		if c := &out.Containers[i]; !c.Init || c.Sidecar { // they all ran, because it was ready
			c.State, c.PID, c.ExitCode, c.Ready = string(api.PodSleeping), 0, 0, out.Sleep.Problem == ""
		}
	}
	switch out.Phase = api.PodSleeping; {
	case p.Migration != "":
		out.Phase = api.PodMigrating
	case out.Sleep.Problem != "":
		out.Reason = "it can't wake: " + out.Sleep.Problem
	case out.Sleep.NeedsRoom:
		out.Reason = "it should wake, and waits for a node with enough memory"
	}
	return out
}
