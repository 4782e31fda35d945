package quorum

import (
	"time"

	"github.com/hashicorp/raft"
)

// pipeline is the ordered stream to one follower, without most of the leader's repeats. Raft sends each follower the commit index
// every commit interval, even when idle (pipelineReplicate in its replication.go). With our short interval, that would be most of
// an idle mesh's work. Anything new is still sent at once. Raft uses it from one goroutine.
type pipeline struct {
	raft.AppendPipeline
	commit time.Duration // the commit interval
	every  time.Duration // how often to repeat anyway, so that a dead link shows as fast as with heartbeats

	committed uint64    // the commit index last sent
	told      time.Time // when it was sent
	asked     time.Time // when Raft last called AppendEntries
}

// AppendEntries implements raft.AppendPipeline. A dropped request gets no response, so it can't count as a sign of life. Raft
// only looks at the futures that come from the pipeline's Consumer.
//
// Requests that come faster than the commit interval are always sent. A leadership transfer repeats the same request until the
// follower has caught up (leadershipTransfer in Raft's raft.go), and only requests in flight slow that loop down.
func (p *pipeline) AppendEntries(r *raft.AppendEntriesRequest, into *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if sizeOf(r.Entries) >= largeBatch {
		return nil, errLargeAppend
	}
	now := time.Now()
	idle := now.Sub(p.asked) >= p.commit
	p.asked = now
	if idle && len(r.Entries) == 0 && r.LeaderCommitIndex == p.committed && now.Sub(p.told) < p.every {
		return nil, nil //nolint:nilnil // see above
	}
	p.committed, p.told = r.LeaderCommitIndex, now
	return p.AppendPipeline.AppendEntries(r, into)
}
