package api

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/task"
)

type podsHandler struct{ *handler }

func (h podsHandler) Run(ctx context.Context, req *droverv1.RunRequest) (*droverv1.RunResponse, error) {
	node, err := h.backend.PlacePod(ctx, req.GetManifest(), req.GetNode())
	if err != nil {
		return nil, err
	}
	at, err := h.atNode(ctx, node)
	if err != nil {
		return nil, err
	}
	pod, err := at.RunPod(ctx, req.GetManifest(), node)
	if err != nil {
		return nil, err
	}
	return &droverv1.RunResponse{Pod: podToProto(pod)}, nil
}

func (h podsHandler) List(ctx context.Context, req *droverv1.ListPodsRequest) (*droverv1.ListPodsResponse, error) {
	pods, err := h.listPods(ctx, req.GetLocal())
	if err != nil {
		return nil, err
	}
	if !req.GetLocal() {
		h.askOwners(ctx, pods)
	}
	return &droverv1.ListPodsResponse{Pods: each(pods, podInList)}, nil
}

// podInList leaves out what only Get tells: a list of thousands of pods has to fit into one message.
func podInList(pod Pod) *droverv1.Pod {
	p := podToProto(pod)
	p.Manifest = nil
	for _, c := range p.GetContainers() {
		c.Layers = nil
	}
	return p
}

// askOwners replaces the pods of other nodes by what those say of them, and where a node doesn't answer in time says so.
func (h podsHandler) askOwners(ctx context.Context, pods []Pod) {
	ctx, cancel := context.WithTimeout(ctx, peerPatience)
	defer cancel()
	byNode := make(map[string][]*Pod)
	for i := range pods {
		if node := pods[i].Node; node != "" && node != h.config.Node {
			byNode[node] = append(byNode[node], &pods[i])
		}
	}
	nodes, _ := h.backend.ListNodes(ctx) // without the list, every owner is asked
	for _, n := range nodes {
		if n.State.gone() {
			for _, pod := range byNode[n.Name] {
				pod.Phase, pod.Reason = PodUnknown, sentences(n.Name+" does not answer", pod.Reason)
			}
			delete(byNode, n.Name)
		}
	}
	list := func(ctx context.Context, node string) ([]Pod, error) { return h.peer(node).ListPods(ctx, true) }
	for _, a := range task.AskAll(ctx, slices.Collect(maps.Keys(byNode)), task.Bounds{Timeout: peerPatience}, list) {
		for _, pod := range byNode[a.Node] {
			if a.Err != nil {
				pod.Phase, pod.Reason = PodUnknown, sentences(a.Node+" does not answer", pod.Reason)
			}
			for _, s := range a.Value {
				if s.UID == pod.UID && s.Node == a.Node {
					*pod = s
				}
			}
		}
	}
}

// sentences puts what is said of a pod together.
func sentences(first, more string) string {
	if more == "" {
		return first
	}
	return first + "; " + more
}

func (h podsHandler) Get(ctx context.Context, req *droverv1.GetPodRequest) (*droverv1.GetPodResponse, error) {
	pod, err := h.findPod(ctx, req.GetName())
	if err != nil {
		return nil, err
	}
	if pod.Node != h.config.Node && pod.Node != "" && forwardedBy(ctx) == "" {
		ctx, cancel := context.WithTimeout(ctx, peerPatience)
		defer cancel()
		if said, err := h.peer(pod.Node).GetPod(ctx, pod.Name); err == nil {
			pod = said
		} else {
			pod.Phase, pod.Reason = PodUnknown, sentences(fmt.Sprintf("%s does not answer: %v", pod.Node, err), pod.Reason)
		}
	}
	return &droverv1.GetPodResponse{Pod: podToProto(pod)}, nil
}

func (h podsHandler) Stop(ctx context.Context, req *droverv1.StopPodRequest) (*droverv1.StopPodResponse, error) {
	at, err := h.atOwner(ctx, req.GetName())
	if err != nil {
		return nil, err
	}
	if err := at.StopPod(ctx, req.GetName(), time.Duration(req.GetGraceSeconds())*time.Second); err != nil {
		return nil, err
	}
	return &droverv1.StopPodResponse{}, nil
}

func (h podsHandler) Start(ctx context.Context, req *droverv1.StartPodRequest) (*droverv1.StartPodResponse, error) {
	at, err := h.atOwner(ctx, req.GetName())
	if err != nil {
		return nil, err
	}
	if err := at.StartPod(ctx, req.GetName()); err != nil {
		return nil, err
	}
	return &droverv1.StartPodResponse{}, nil
}

func (h podsHandler) Replicate(ctx context.Context, req *droverv1.ReplicatePodRequest) (*droverv1.ReplicatePodResponse, error) {
	at, err := h.atOwner(ctx, req.GetName())
	if err != nil {
		return nil, err
	}
	pod, err := at.ReplicatePod(ctx, req.GetName(), standbyFromProto(req.GetStandby()))
	if err != nil {
		return nil, err
	}
	return &droverv1.ReplicatePodResponse{Pod: podToProto(pod)}, nil
}

func (h podsHandler) Remove(ctx context.Context, req *droverv1.RemovePodRequest) (*droverv1.RemovePodResponse, error) {
	if objects, ok := h.backend.(Objects); ok && forwardedBy(ctx) == "" {
		if applied, err := objects.RemoveAppliedPod(ctx, req.GetName()); applied || err != nil {
			return &droverv1.RemovePodResponse{}, err
		}
	}
	at, err := h.atOwner(ctx, req.GetName())
	if err != nil {
		return nil, err
	}
	if err := at.RemovePod(ctx, req.GetName()); err != nil {
		return nil, err
	}
	return &droverv1.RemovePodResponse{}, nil
}
