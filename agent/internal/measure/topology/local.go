package topology

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/measure/traffic"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// scanWait is how long an answer waits for the sizes of the pods' files. A slow scan continues, for a later answer.
const scanWait = 300 * time.Millisecond

// Run samples this node's traffic and pods until ctx ends. It sends nothing to other nodes.
func (s *Service) Run(ctx context.Context) {
	task.Loop{Every: s.interval()}.Run(ctx, func(ctx context.Context) error {
		v := s.State.View()
		pods := s.localPods(ctx, v)
		s.sampleTraffic(ctx, v, pods)
		s.use.Sample(pods)
		return nil
	})
}

func (s *Service) interval() time.Duration { return s.Traffic.Window / traffic.SamplesPerWindow }

func (s *Service) localPods(ctx context.Context, v state.View) []state.Pod {
	if s.Kubelet.Unadopted == nil {
		return v.PodsAt(s.Node)
	}
	return slices.Concat(v.PodsAt(s.Node), s.Kubelet.Unadopted(ctx))
}

// sampleTraffic returns the averages up to now. It logs an error once, however often it recurs.
func (s *Service) sampleTraffic(ctx context.Context, v state.View, pods []state.Pod) traffic.Counts {
	s.sampling.Lock()
	defer s.sampling.Unlock()
	err := s.Traffic.Sample(v, pods, time.Now())
	if s.failed.Note(ctx, err); err != nil {
		return nil
	}
	return s.Traffic.Rates()
}

// GetNodeMeasurements implements [droverv1connect.TopologyHandler].
func (s *Service) GetNodeMeasurements(ctx context.Context, _ *droverv1.GetNodeMeasurementsRequest) (*droverv1.NodeMeasurements, error) {
	select {
	case <-s.Reader.CaughtUp():
	default:
		return nil, api.Errorf(api.Unavailable, "", "its agent is still starting")
	}
	v := s.State.View()
	pods := s.localPods(ctx, v)
	s.scanFiles(pods)
	m := &droverv1.NodeMeasurements{
		RttMs: map[string]float64{}, Rates: map[string]float64{}, Flows: heaviest(s.sampleTraffic(ctx, v, pods)),
		Pods: s.use.Report(pods, func(uid string) bool { _, ok := v.PodByUID(uid); return ok }),
	}
	for _, node := range s.Members.Alive() { // a connection knows its link before the first probe and the first large move
		m.RttMs[node] = api.Milliseconds(cmp.Or(s.Gossip.RTT(node), s.Transport.RTT(node)))
		m.Rates[node] = cmp.Or(s.Rates.To(node), s.Transport.Rate(node))
	}
	if s.Paths != nil {
		status, _ := s.Paths(ctx) // drover status reports a process that does not answer
		m.Paths = map[string]*droverv1.NodePath{}
		for _, p := range status.Paths {
			m.Paths[p.Node] = &droverv1.NodePath{Kind: p.Kind(), Relay: p.Relay, Reason: p.Reason}
		}
	}
	return m, nil
}

// scanFiles runs only on request, so that an idle node does not read its disk.
func (s *Service) scanFiles(pods []state.Pod) {
	if s.scanning.Swap(true) {
		return
	}
	done := make(chan struct{})
	s.Tasks.Go(func(ctx context.Context) {
		defer close(done)
		defer s.scanning.Store(false)
		s.use.ScanFiles(ctx, pods, s.Traffic.Window)
	})
	select {
	case <-done:
	case <-time.After(scanWait):
	}
}

func heaviest(rates traffic.Counts) (flows []*droverv1.MeasuredFlow) {
	sorted := slices.SortedFunc(maps.Keys(rates), func(a, b traffic.Flow) int { return cmp.Compare(rates[b].Packets, rates[a].Packets) })
	for _, f := range capped(sorted) {
		flow := &droverv1.MeasuredFlow{To: f.To.String(), BytesPerSecond: rates[f].Bytes, PacketsPerSecond: rates[f].Packets}
		if f.From.IsValid() {
			flow.From = f.From.String()
		}
		flows = append(flows, flow)
	}
	return flows
}
