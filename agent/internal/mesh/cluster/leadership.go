package cluster

import (
	"context"
	"log/slog"
	"time"
)

// farLeader is the round-trip time to the leader above which committing a move may take longer than restoring the pod. A commit
// takes two round trips and two disk writes. At 10 ms it took 40 ms, and the restore 30 ms.
const farLeader = 5 * time.Millisecond

// transferTimeout limits the wait for a leadership transfer.
const transferTimeout = 5 * time.Second

// Leadership makes this node the Raft leader when a pod moves to it. The Activate command, which runs in parallel with the
// restore, then takes a single round trip.
type Leadership struct {
	Quorum interface {
		Leader() string
		Lead(ctx context.Context) error
	}
	RTT func(node string) time.Duration // 0 for this node, or if unknown
	Log *slog.Logger
}

// Request asks for leadership if the leader is far away. A failure is harmless.
func (l Leadership) Request(ctx context.Context) {
	if l.RTT(l.Quorum.Leader()) < farLeader {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	if err := l.Quorum.Lead(ctx); err != nil {
		l.Log.Debug("could not become leader for an incoming move", "err", err)
	}
}
