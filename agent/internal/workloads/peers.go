package workloads

import (
	"context"
	"errors"
	"net/http"

	"connectrpc.com/connect"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/state"
)

// maxMessage limits a request or response of the Placements service, in bytes.
const maxMessage = 16 << 10

// maxReport holds about a thousand pods.
const maxReport = 512 << 10

// Peers carries the controllers' requests to nodes, and serves them on this one.
type Peers struct {
	Node   string
	Client *http.Client
	// PlaceHere and ListHere act on this node.
	PlaceHere func(ctx context.Context, pod string, version state.ObjectVersion, prepareOnly bool) error
	ListHere  func(ctx context.Context, local bool) ([]api.Pod, error)
	// Reported takes the report of a node.
	Reported func(ctx context.Context, node string, report []byte) error
}

// Place has a node create the pod of a Pod object, or only fetch its images.
func (p Peers) Place(ctx context.Context, node string, o state.Object, prepareOnly bool) error {
	var client droverv1connect.PlacementsClient = placements{p}
	if node != p.Node {
		client = droverv1connect.NewPlacementsClient(p.Client, "http://"+node, connect.WithReadMaxBytes(maxMessage))
	}
	resp, err := client.Place(ctx, &droverv1.PlaceRequest{Pod: o.QualifiedName(), Uid: o.UID, Generation: o.Generation, PrepareOnly: prepareOnly})
	if resp.GetFailure() != "" {
		return errors.New(resp.GetFailure())
	}
	return err
}

// Pods returns what a node says about its own pods.
func (p Peers) Pods(ctx context.Context, node string) ([]api.Pod, error) {
	if node == p.Node {
		return p.ListHere(ctx, true)
	}
	return api.NewPeerClient(p.Client, p.Node, node).ListPods(ctx, true)
}

func (p Peers) report(ctx context.Context, leader string, report []byte) error {
	if leader == p.Node {
		return p.Reported(ctx, p.Node, report)
	}
	client := droverv1connect.NewPodReportsClient(p.Client, "http://"+leader, connect.WithReadMaxBytes(maxMessage))
	_, err := client.ReportPods(ctx, &droverv1.ReportPodsRequest{Report: report})
	return err
}

// Handler serves other nodes.
func (p Peers) Handler(options ...connect.HandlerOption) (path string, h http.Handler) {
	return droverv1connect.NewPlacementsHandler(placements{p}, connect.WithHandlerOptions(options...), connect.WithReadMaxBytes(maxMessage))
}

func (p Peers) reportHandler(options ...connect.HandlerOption) (path string, h http.Handler) {
	return droverv1connect.NewPodReportsHandler(placements{p}, connect.WithHandlerOptions(options...), connect.WithReadMaxBytes(maxReport+maxMessage))
}

type placements struct{ peers Peers }

// Place implements [droverv1connect.PlacementsHandler].
func (h placements) Place(ctx context.Context, req *droverv1.PlaceRequest) (*droverv1.PlaceResponse, error) {
	resp := new(droverv1.PlaceResponse)
	version := state.ObjectVersion{UID: req.GetUid(), Generation: req.GetGeneration()}
	if err := h.peers.PlaceHere(ctx, req.GetPod(), version, req.GetPrepareOnly()); err != nil {
		why := err.Error()
		if cure := api.AsError(err).Cure; cure != "" {
			why += "; " + cure
		}
		resp.Failure = events.Clip(why)
	}
	return resp, nil
}

// ReportPods implements [droverv1connect.PodReportsHandler].
func (h placements) ReportPods(ctx context.Context, req *droverv1.ReportPodsRequest) (*droverv1.ReportPodsResponse, error) {
	return new(droverv1.ReportPodsResponse), h.peers.Reported(ctx, api.PeerOf(ctx), req.GetReport())
}
