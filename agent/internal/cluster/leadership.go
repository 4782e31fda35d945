package cluster

import (
	"context"
	"log/slog"
	"time"
)

// farLeader is the round trip to the leader from which on the mesh may take longer to agree on a move than the pod takes to be restored:
// that is two of them, and two disks. At 10 ms it was 40 ms, and the restore 30.
const farLeader = 5 * time.Millisecond

// transferTimeout bounds how long this node waits for leadership that it has wished for.
const transferTimeout = 5 * time.Second

// Leadership has this node lead the mesh's servers when a pod comes to it: then its Activate, beside which the pod is restored, takes one
// round trip.
type Leadership struct {
	Quorum interface {
		Leader() string
		Lead(ctx context.Context) error
	}
	RTT func(node string) time.Duration // 0 to itself, or if it isn't known
	Log *slog.Logger
}

// Request asks for it, if it is worth the while. Nothing depends on what becomes of that.
func (l Leadership) Request(ctx context.Context) {
	if l.RTT(l.Quorum.Leader()) < farLeader {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	if err := l.Quorum.Lead(ctx); err != nil {
		l.Log.Debug("a pod comes, and another node leads", "err", err)
	}
}
