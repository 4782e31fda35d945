package routing

import (
	"context"
	"path/filepath"
	"time"

	"github.com/drover-mesh/drover/agent/internal/transfer/sockets"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

const (
	// repeatFor is how long segments are repeated. By then both ends of a busy connection have measured its new path.
	repeatFor = 5 * time.Second
	// minRepeatRTT is the round-trip time from which a link counts as a WAN, which may lose packets.
	minRepeatRTT = 8 * time.Millisecond
	// maxRepeatDelay limits how long a copy waits for a burst of losses to end. It waits one to two such intervals.
	maxRepeatDelay = 10 * time.Millisecond
)

// RepeatTails keeps a lost packet from costing a pod's connections a timeout in the next seconds. node is the other end of the
// pod's move.
func (b *Buffer) RepeatTails(p state.Pod, node string) {
	rtt := b.Transport.RTT(node)
	if rtt < minRepeatRTT {
		return
	}
	tails, err := b.Router.WatchTails(p.UID)
	if err != nil {
		b.Log.Warn("could not repeat a pod's TCP segments; a lost one will delay its client", "pod", p.Name, "err", err)
		return
	}
	b.Tasks.Go(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, repeatFor)
		defer cancel()
		tails.Repeat(ctx, time.Tick(min(rtt/4, maxRepeatDelay)))
	})
}

// ReleaseArrived is [Buffer.Release] for a pod that was restored here. After a move it also makes up for lost TCP segments.
func (b *Buffer) ReleaseArrived(ctx context.Context, p migrate.Plan) error {
	defer b.unmuteSoon(p)
	fresh := p.Source != p.Target && b.Router.Holds(p.Pod.UID) // otherwise the connections may be far ahead of their images
	if fresh {
		b.RepeatTails(p.Pod, p.Source)
	}
	if err := b.Release(ctx, p.Pod, func() { b.DeliverUnread(p) }); err != nil || !fresh {
		return err
	}
	b.Tasks.Go(func(context.Context) {
		if err := b.resend(p); err != nil {
			b.Log.Warn("could not resend a pod's unacknowledged data; a client may wait a second longer", "pod", p.Pod.Name, "err", err)
		}
	})
	return nil
}

func (b *Buffer) resend(p migrate.Plan) error {
	netns, err := b.Router.Namespace(p.Pod.UID)
	if err != nil {
		return err
	}
	pod := sockets.Pod{NetNS: netns}
	for _, c := range p.Pod.Containers {
		pod.Containers = append(pod.Containers, sockets.Container{Name: c.Name, Images: filepath.Join(b.Node.MoveDir(p.ID), "images", c.Name)})
	}
	return sockets.Resend(pod)
}
