package drain

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	closingPoll = 200 * time.Millisecond
	namedPeers  = 10 // per pod
)

// closing returns the pods that have left, and whose closed connections still send from this node.
func (dr *Drainer) closing(ctx context.Context) ([]api.ClosingPod, error) {
	remnants, err := dr.Router.Remnants(ctx, dr.Quorum)
	return stillSending(dr.Quorum.View(), remnants), err
}

// stillSending sums up remnants by pod. It omits connections whose peer has all data: those lose nothing when the node goes down.
func stillSending(v state.View, remnants []route.Remnant) []api.ClosingPod {
	pods := map[string]api.ClosingPod{}
	for _, r := range remnants {
		pod, _ := v.PodByUID(r.UID)
		for _, o := range r.Orphans {
			if o.Unacked == 0 {
				continue
			}
			p := pods[pod.Name]
			p.Pod, p.Connections, p.Bytes = pod.Name, p.Connections+1, p.Bytes+int64(o.Unacked)
			if len(p.Peers) < namedPeers {
				p.Peers = append(p.Peers, o.Peer.String())
			}
			pods[pod.Name] = p
		}
	}
	return slices.SortedFunc(maps.Values(pods), func(a, b api.ClosingPod) int { return strings.Compare(a.Pod, b.Pod) })
}

// awaitClosing names the connections that list returns. It waits until they have finished, ctx ends or giveUp returns true.
func awaitClosing(ctx context.Context, list func(context.Context) ([]api.ClosingPod, error), giveUp func() bool, node string, progress api.DrainProgress) ([]api.ClosingPod, error) {
	check := context.WithoutCancel(ctx) // a cancelled drain still names them
	all, err := list(check)
	for _, p := range all {
		progress.Event(p.Pod, api.Event{Step: api.StepClosing, Node: node, State: api.StepStarted, BytesTotal: p.Bytes, Note: describe(p, node)})
	}
	for left := len(all); err == nil && left > 0 && !giveUp() && task.Sleep(ctx, closingPoll); {
		var now []api.ClosingPod
		if now, err = list(check); err != nil {
			break
		}
		for i, p := range all {
			if !p.Finished && !slices.ContainsFunc(now, func(q api.ClosingPod) bool { return q.Pod == p.Pod }) {
				all[i].Finished, left = true, left-1
				progress.Event(p.Pod, api.Event{Step: api.StepClosing, Node: node, State: api.StepDone, Note: "its closed connections have ended"})
			}
		}
	}
	return all, err
}

func describe(p api.ClosingPod, node string) string {
	peers := strings.Join(p.Peers, ", ")
	if more := p.Connections - len(p.Peers); more > 0 {
		peers += fmt.Sprintf(" and %d more", more)
	}
	return fmt.Sprintf("%s is still sending %d bytes on closed connections, for at most %.0f minutes: %s", node, p.Bytes, route.RemnantLife.Minutes(), peers)
}

// unfinished counts the pods whose closed connections the node still needs to finish.
func unfinished(r api.DrainReport) (n int) {
	for _, p := range r.Closing {
		if !p.Finished {
			n++
		}
	}
	return n
}
