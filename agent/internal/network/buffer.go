package network

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/peer"
	"github.com/drover-mesh/drover/agent/internal/process"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// Buffer delivers the packets that were held for a pod while it was frozen, at either end of a move.
type Buffer struct {
	Driver    driver.Inspector
	Node      *node.Node
	Router    *Router
	Tasks     *task.Group
	Transport *transport.Transport
	Log       *slog.Logger
}

// Recall gets the packets that a pod's target holds, and gives them to the pod, which runs here again. What doesn't come is lost.
func (b *Buffer) Recall(ctx context.Context, p migrate.Plan) {
	held, err := peer.Client{Node: p.Target, Transport: b.Transport}.RecallPackets(ctx, p.ID)
	if err == nil {
		err = b.Router.Deliver(p.Pod.UID, held)
	}
	if err != nil {
		b.Log.Warn("packets that were held for a pod are lost", "pod", p.Pod.Name, "move", p.ID, "at", p.Target, "err", err)
		return
	}
	b.Log.Info("a pod has its packets back", "pod", p.Pod.Name, "move", p.ID, "from", p.Target, "packets", len(held))
}

// AwaitRecall gives the source of a move that is undone a moment to ask for the packets that are held here.
func (b *Buffer) AwaitRecall(ctx context.Context, p migrate.Plan) {
	for end := time.Now().Add(peer.RecallWindow); b.Router.Holds(p.Pod.UID) && time.Now().Before(end) && task.Sleep(ctx, 5*time.Millisecond); {
	}
	if lost, err := b.Router.Drop(p.Pod.UID); err != nil || lost > 0 {
		b.Log.Warn("packets that were held for a pod are lost: its source has not asked for them", "pod", p.Pod.Name, "move", p.ID, "packets", lost, "err", err)
	}
}

const (
	// largeBuffersFor is how long a pod has larger receive buffers: it was given a whole downtime's datagrams at once, and the end of its
	// move keeps the processors busy meanwhile.
	largeBuffersFor = 5 * time.Second
	// unreadGrace bounds how much longer that is if something is unread then.
	unreadGrace = time.Second
)

// Release lets a pod, which runs, have the packets that were held for it here. What comes before them first gives it.
func (b *Buffer) Release(ctx context.Context, p state.Pod, first func()) error {
	room, err := b.Router.MakeRoom(p.UID, process.IDs(b.Driver, p))
	if err != nil && !errors.Is(err, route.ErrNoPod) {
		b.Log.Warn("a pod may lose datagrams", "pod", p.Name, "err", err)
	}
	first()
	if err := b.Router.Release(p.UID); err != nil {
		return errors.Join(err, room.Close(ctx, 0))
	}
	b.Tasks.Go(func(ctx context.Context) {
		select {
		case <-ctx.Done():
		case <-time.After(largeBuffersFor):
		}
		if err := room.Close(ctx, unreadGrace); err != nil {
			b.Log.Warn("a pod keeps larger receive buffers", "pod", p.Name, "err", err)
		}
	})
	return nil
}

// NATWarnings warns of connections that a move breaks because this host translates their addresses.
func (b *Buffer) NATWarnings(p state.Pod) ([]string, error) {
	ends, err := b.Router.Translated(p.UID)
	if err != nil || len(ends) == 0 {
		return nil, err
	}
	return []string{fmt.Sprintf("%s translates addresses (NAT) of %d TCP connections of the pod, which will break; one is with %v", b.Node.Name, len(ends), ends[0])}, nil
}
