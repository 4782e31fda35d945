package api

import (
	"context"
	"slices"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/task"
)

type volumesHandler struct{ *handler }

func (h volumesHandler) List(ctx context.Context, _ *droverv1.ListVolumesRequest) (*droverv1.ListVolumesResponse, error) {
	volumes, err := h.backend.ListVolumes(ctx)
	if err != nil {
		return nil, err
	}
	return &droverv1.ListVolumesResponse{Volumes: each(volumes, volumeToProto)}, nil
}

// lookPatience is how long a node may take to say what it has of a volume.
const lookPatience = 10 * time.Second

// Get asks all nodes at once: any may have a copy.
func (h volumesHandler) Get(ctx context.Context, req *droverv1.GetVolumeRequest) (*droverv1.GetVolumeResponse, error) {
	volume, err := h.find(ctx, "showing volume "+req.GetName(), req.GetName())
	if err != nil {
		return nil, err
	}
	nodes, err := h.backend.ListNodes(ctx)
	if err != nil {
		return nil, err
	}
	answers := task.AskAll(ctx, namesOf(nodes), task.Bounds{Timeout: lookPatience}, func(ctx context.Context, node string) (*droverv1.VolumeCopy, error) {
		if node == h.config.Node {
			return h.Look(ctx, req)
		}
		return h.peer(node).volumes.Look(ctx, req)
	})
	copies := slices.DeleteFunc(answers.Values(), func(c *droverv1.VolumeCopy) bool { return c.GetFiles() <= 0 })
	return &droverv1.GetVolumeResponse{Volume: volumeToProto(volume), Copies: copies, Silent: answers.Silent()}, nil
}

func (h volumesHandler) Look(ctx context.Context, req *droverv1.GetVolumeRequest) (*droverv1.VolumeCopy, error) {
	c, err := h.backend.LookAtVolume(ctx, req.GetName())
	return &droverv1.VolumeCopy{Node: h.config.Node, Bytes: c.Bytes, Files: c.Files, KeptSince: timeToProto(c.KeptSince)}, err
}

func (h volumesHandler) find(ctx context.Context, what, name string) (Volume, error) {
	volumes, err := h.backend.ListVolumes(ctx)
	if err != nil {
		return Volume{}, err
	}
	for _, v := range volumes {
		if v.Name == name {
			return v, nil
		}
	}
	return Volume{}, Errorf(NotFound, what, "the mesh has no such volume").WithCure("drover volume ls shows the volumes")
}

func volumeToProto(v Volume) *droverv1.Volume {
	return &droverv1.Volume{Name: v.Name, Node: v.Node, Pod: v.Pod, SharedWith: v.SharedWith}
}

func volumeFromProto(v *droverv1.Volume) Volume {
	return Volume{Name: v.GetName(), Node: v.GetNode(), Pod: v.GetPod(), SharedWith: v.GetSharedWith()}
}

func (h volumesHandler) Remove(ctx context.Context, req *droverv1.RemoveVolumeRequest) (*droverv1.RemoveVolumeResponse, error) {
	v, err := h.find(ctx, "removing volume "+req.GetName(), req.GetName())
	if err != nil {
		return nil, err
	}
	at, err := h.at(ctx, v.Node)
	if err != nil {
		return nil, err
	}
	return &droverv1.RemoveVolumeResponse{}, at.RemoveVolume(ctx, v.Name)
}

func (h volumesHandler) ListKept(ctx context.Context, req *droverv1.ListKeptRequest) (*droverv1.ListKeptResponse, error) {
	all, err := h.backend.ListKept(ctx, true)
	var silent []string
	if err == nil && !req.GetLocal() {
		var theirs []KeptPod
		theirs, silent, err = ofPeers(ctx, h.handler, func(ctx context.Context, peer *Client) ([]KeptPod, error) { return peer.ListKept(ctx, true) })
		all = append(all, theirs...)
	}
	slices.SortStableFunc(all, func(a, b KeptPod) int { return a.Since.Compare(b.Since) })
	return &droverv1.ListKeptResponse{Silent: silent, Pods: each(all, func(k KeptPod) *droverv1.KeptPod {
		return &droverv1.KeptPod{Pod: k.Pod, Node: k.Node, Bytes: k.Bytes, Since: timeToProto(k.Since)}
	})}, err
}

// ListKept returns the pods that have left nodes which keep their files, or those of the asked node only.
func (c *Client) ListKept(ctx context.Context, local bool) ([]KeptPod, error) {
	resp, err := c.volumes.ListKept(ctx, &droverv1.ListKeptRequest{Local: local})
	return each(resp.GetPods(), keptFromProto), c.wrap(err)
}

// SurveyKept returns the pods whose files any node keeps, and names the nodes that did not answer.
func (c *Client) SurveyKept(ctx context.Context) (all []KeptPod, silent []string, err error) {
	resp, err := c.volumes.ListKept(ctx, &droverv1.ListKeptRequest{})
	return each(resp.GetPods(), keptFromProto), append([]string{}, resp.GetSilent()...), c.wrap(err)
}

func keptFromProto(k *droverv1.KeptPod) KeptPod {
	return KeptPod{Pod: k.GetPod(), Node: k.GetNode(), Bytes: k.GetBytes(), Since: timeFromProto(k.GetSince())}
}

// ListVolumes returns the named volumes of the mesh.
func (c *Client) ListVolumes(ctx context.Context) ([]Volume, error) {
	resp, err := c.volumes.List(ctx, &droverv1.ListVolumesRequest{})
	return each(resp.GetVolumes(), volumeFromProto), c.wrap(err)
}

// GetVolume returns a volume and which nodes have its files.
func (c *Client) GetVolume(ctx context.Context, name string) (VolumeDetails, error) {
	resp, err := c.volumes.Get(ctx, &droverv1.GetVolumeRequest{Name: name})
	return VolumeDetails{
		Volume: volumeFromProto(resp.GetVolume()), Silent: append([]string{}, resp.GetSilent()...),
		Copies: each(resp.GetCopies(), func(v *droverv1.VolumeCopy) VolumeCopy {
			return VolumeCopy{Node: v.GetNode(), Bytes: v.GetBytes(), Files: v.GetFiles(), KeptSince: timeFromProto(v.GetKeptSince())}
		}),
	}, c.wrap(err)
}

// RemoveVolume deletes a volume that no pod uses.
func (c *Client) RemoveVolume(ctx context.Context, name string) error {
	_, err := c.volumes.Remove(ctx, &droverv1.RemoveVolumeRequest{Name: name})
	return c.wrap(err)
}
