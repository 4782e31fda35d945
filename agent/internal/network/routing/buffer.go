package routing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const (
	// largeBuffersFor is how long a pod keeps enlarged receive buffers. It gets all datagrams of the downtime at once, while
	// the end of the move keeps the CPUs busy.
	largeBuffersFor = 5 * time.Second
	// unreadGrace is the longest extension of that time if datagrams are still unread.
	unreadGrace = time.Second
)

// Buffer delivers the packets that were buffered while a pod was frozen, on the source and the target of a move.
type Buffer struct {
	Driver    driver.Inspector
	Node      *node.Node
	Router    *Router
	Tasks     *task.Group
	Transport *transport.Transport
	Log       *slog.Logger
}

// Recall fetches the packets that the target of an aborted move has buffered, and delivers them to the resumed pod. Packets
// that don't arrive are lost.
func (b *Buffer) Recall(ctx context.Context, p migrate.Plan) {
	b.RecallTo(ctx, p, b.Router.Deliver)
}

// RecallTo is Recall for a caller that takes the packets itself.
func (b *Buffer) RecallTo(ctx context.Context, p migrate.Plan, take func(uid string, held route.Packets) error) {
	held, err := peer.Client{Node: p.Target, Transport: b.Transport}.RecallPackets(ctx, p.ID)
	if err == nil {
		err = take(p.Pod.UID, held)
	}
	if err != nil {
		b.Log.Warn("lost the packets that the target had buffered for a pod", "pod", p.Pod.Name, "move", p.ID, "at", p.Target, "err", err)
		return
	}
	b.Log.Info("recalled a pod's buffered packets", "pod", p.Pod.Name, "move", p.ID, "from", p.Target, "packets", len(held))
}

// AwaitRecall waits that long for the source of an aborted move to fetch the packets buffered here, and then drops them.
func (b *Buffer) AwaitRecall(ctx context.Context, p migrate.Plan, window time.Duration) {
	for end := time.Now().Add(window); b.Router.Holds(p.Pod.UID) && time.Now().Before(end) && task.Sleep(ctx, 5*time.Millisecond); {
	}
	if lost, err := b.Router.Drop(p.Pod.UID); err != nil || lost > 0 {
		b.Log.Warn("dropped a pod's buffered packets: the source did not fetch them", "pod", p.Pod.Name, "move", p.ID, "packets", lost, "err", err)
	}
}

// Release delivers the packets buffered here to a running pod. It calls first to deliver those that must precede them.
func (b *Buffer) Release(ctx context.Context, p state.Pod, first func()) error {
	buffers, err := b.Router.MakeRoom(p.UID, process.IDs(b.Driver, p))
	if err != nil && !errors.Is(err, route.ErrNoPod) {
		b.Log.Warn("could not enlarge a pod's receive buffers; it may lose datagrams", "pod", p.Name, "err", err)
	}
	first()
	if err := b.Router.Release(p.UID); err != nil {
		return errors.Join(err, buffers.Close(ctx, 0))
	}
	b.Tasks.Go(func(ctx context.Context) {
		select {
		case <-ctx.Done():
		case <-time.After(largeBuffersFor):
		}
		if err := buffers.Close(ctx, unreadGrace); err != nil {
			b.Log.Warn("could not shrink a pod's receive buffers again", "pod", p.Name, "err", err)
		}
	})
	return nil
}

// NATWarnings warns about connections that a move will break because this host applies NAT to them. Those of a kubelet's pod
// are kept, by package flows.
func (b *Buffer) NATWarnings(p state.Pod) ([]string, error) {
	if p.Kubernetes != nil {
		return nil, nil
	}
	remotes, err := b.Router.Translated(p.UID)
	return BrokenByNAT(b.Node.Name, remotes), err
}

// BrokenByNAT returns the warning about the connections with remotes, if there are any.
func BrokenByNAT(node string, remotes []netip.AddrPort) []string {
	if len(remotes) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s translates addresses (NAT) of %d TCP connections of the pod, which will break; one is with %v", node, len(remotes), remotes[0])}
}
