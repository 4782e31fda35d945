package quorum

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// said is a pipeline that notes what it is to carry.
type said struct {
	raft.AppendPipeline
	requests []*raft.AppendEntriesRequest
}

func (s *said) AppendEntries(r *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	s.requests = append(s.requests, r)
	return nil, nil //nolint:nilnil // as Raft, this test doesn't look at it
}

func TestOnlyRepetitionsAreSpared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := &said{}
		p := &pipeline{AppendPipeline: to, commit: 10 * time.Millisecond, every: 100 * time.Millisecond}
		// says tells whether the follower hears it, a while after what came before.
		says := func(after time.Duration, committed uint64, entries ...*raft.Log) bool {
			sleep(after)
			r := &raft.AppendEntriesRequest{LeaderCommitIndex: committed, Entries: entries}
			before := len(to.requests)
			_, err := p.AppendEntries(r, nil)
			require.NoError(t, err)
			return len(to.requests) > before
		}
		const idle = 10 * time.Millisecond
		require.True(t, says(0, 0), "the first word")
		require.False(t, says(idle, 0))
		require.True(t, says(idle, 0, &raft.Log{Index: 1}), "an entry")
		require.True(t, says(idle, 1), "it is committed")
		for range 9 {
			require.False(t, says(idle, 1))
		}
		require.True(t, says(idle, 1), "now and then all the same")
		require.False(t, says(idle, 1))
		require.True(t, says(0, 1), "it is no matter of the interval")
	})
}
