package quorum

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// heartbeats lets the heartbeats to one follower overlap. Raft waits for each response before it sends the next, so on a long or
// congested path one lost packet would cost the leadership. A response may thus be to an earlier heartbeat. That weakens only
// Raft's VerifyLeader, which leases don't use.
type heartbeats struct {
	unclaimed atomic.Pointer[raft.AppendEntriesResponse] // arrived since send last returned
}

// send makes a call, and another at each interval, until a call has ended.
func (h *heartbeats) send(every time.Duration, term uint64, into *raft.AppendEntriesResponse, call func(*raft.AppendEntriesResponse) error) error {
	ended, tick := make(chan error, 1), time.Tick(every)
	for {
		go func() { // it ends with its stream
			response := new(raft.AppendEntriesResponse)
			err := call(response)
			if err == nil {
				h.unclaimed.Store(response)
			}
			select {
			case ended <- err:
			default:
			}
		}()
		var err error
		select {
		case err = <-ended:
		case <-tick:
		}
		if response := h.unclaimed.Swap(nil); response != nil && response.Term >= term {
			*into = *response
			return nil
		} else if err != nil {
			return err
		}
	}
}
