package quorum

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// A raftNode is a server's running Raft instance.
type raftNode struct {
	node   string
	timing timing
	log    *slog.Logger

	deadAfter  time.Duration // see Config
	generation uint64

	disk          *disk
	machine       *machine
	raft          *raft.Raft
	streams       *streams // of kind Raft
	follows       *streams // of kind Follow
	memberTracker *memberTracker
	leaseManager  *leaseManager
	held          atomic.Pointer[string] // on the leader: describes a server that should be removed but is still needed

	transport *raftTransport
	lag       *lagWatch
	slowAt    time.Time // when keepLog last found a large call slow

	membership chan struct{} // a lock, held while a command that adds a node or raises the level is submitted

	ctx     context.Context // ends when close begins to tear down
	cancel  context.CancelFunc
	tasks   tasks
	futures tasks // goroutines that wait for Raft futures
}

// startRaft starts Raft on the disk's state. On success, the raftNode owns the disk.
func (q *Quorum) startRaft(d *disk) (s *raftNode, err error) {
	generation, err := d.GetUint64([]byte(generationKey))
	if err != nil {
		return nil, err
	}
	s = &raftNode{
		node: q.cfg.Node, timing: q.cfg.timing, log: q.log, deadAfter: q.cfg.DeadAfter,
		disk: d, machine: newMachine(q.viewCache), streams: q.listen(Raft), follows: q.listen(Follow), memberTracker: newMemberTracker(),
		membership: make(chan struct{}, 1), lag: &q.lag,
	}
	s.machine.committed = q.cfg.Committed
	s.generation, s.streams.generation = generation, generation
	s.ctx, s.cancel = context.WithCancel(q.ctx)
	logger := newLogger(q.log)
	s.transport = newRaftTransport(s.streams, s.streams.dialWith(s.ctx, q.cfg.DialLarge, s.timing.largeTimeout()), s.timing, logger)
	s.raft, err = raft.NewRaft(s.timing.raft(s.node, logger), s.machine, d.store, d.store, d.snapshots, s.transport)
	if err != nil {
		s.cancel()
		s.follows.shut()
		err = errors.Join(fmt.Errorf("starting raft: %w", err), s.transport.Close())
		s.streams.shut()
		s.streams.wait()
		return nil, err
	}
	s.watchLeader()
	s.tasks.spawn(newFeed(s).run)
	s.tasks.spawn(s.reconcile)
	s.leaseManager = &leaseManager{raftNode: s, leaderCheck: &leaderCheck{raftNode: s, every: q.cfg.lease() / 60, ask: q.forward}, lease: q.cfg.lease()}
	s.tasks.spawn(s.leaseManager.run)
	q.raftNode.Store(s)
	q.observeGeneration("", generation)
	return s, nil
}

// close stops Raft and waits for everything that uses it.
func (s *raftNode) close() error {
	s.cancel()
	s.futures.close()
	cut := time.AfterFunc(s.timing.rpc, s.streams.shut) // a leader then steps down, and doesn't wait for a slow link
	s.futures.wait()                                    // Raft never resolves the futures that are pending at shutdown
	cut.Stop()
	s.tasks.close()
	stopped := s.raft.Shutdown()
	s.streams.shut() // unblocks calls that wait for a peer
	s.follows.shut()
	err := stopped.Error()
	s.tasks.wait()
	s.streams.wait()
	return errors.Join(err, s.disk.Close())
}

// leader returns the leader's name as far as this server knows, or "".
func (s *raftNode) leader() string {
	_, id := s.raft.LeaderWithID()
	return string(id)
}

func (s *raftNode) leads() bool { return s.raft.State() == raft.Leader }

// members are the sorted names of the servers in a Raft configuration.
type members struct{ voters, joining []string }

// The kinds of members of a Raft configuration.
const (
	voter    = "voter"
	nonvoter = "nonvoter" // while it catches up
)

// suffrage returns voter, nonvoter, or "" if the node is not a member.
func (m members) suffrage(node string) string {
	switch {
	case slices.Contains(m.voters, node):
		return voter
	case slices.Contains(m.joining, node):
		return nonvoter
	}
	return ""
}

// members returns the latest configuration that this server knows, committed or not.
func (s *raftNode) members() members {
	var m members
	future := s.raft.GetConfiguration()
	if future.Error() != nil {
		return m
	}
	for _, server := range future.Configuration().Servers {
		if server.Suffrage == raft.Voter {
			m.voters = append(m.voters, string(server.ID))
		} else {
			m.joining = append(m.joining, string(server.ID))
		}
	}
	slices.Sort(m.voters)
	slices.Sort(m.joining)
	return m
}

// handOver transfers leadership, to spare the mesh an election timeout. Raft gives up after one such timeout.
func (s *raftNode) handOver() {
	if !s.leads() || len(s.members().voters) == 1 {
		return
	}
	if err := s.raft.LeadershipTransfer().Error(); err != nil {
		s.log.Info("could not transfer leadership before closing", "error", err)
	}
}

// watchLeader logs each change of leader, and notifies watchers.
func (s *raftNode) watchLeader() {
	changes := make(chan raft.Observation, 8)
	observer := raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	s.raft.RegisterObserver(observer)
	s.tasks.spawn(func() {
		defer s.raft.DeregisterObserver(observer)
		for {
			select {
			case o := <-changes:
				if leader := string(o.Data.(raft.LeaderObservation).LeaderID); leader != "" {
					s.log.Info("the quorum has a leader", "leader", leader)
				} else {
					s.log.Warn("the quorum has no leader", "cause", "no heartbeat from a leader")
				}
				s.machine.viewCache.wake() // so that followers are told
			case <-s.ctx.Done():
				return
			}
		}
	})
}

// keepLog keeps Raft from compacting the entries that a server will need after a slow snapshot. It would get one after another.
func (s *raftNode) keepLog() {
	c, keep := s.raft.ReloadableConfig(), uint64(tailEntries)
	if s.transport.sending.busyFor(s.timing.rpc) {
		s.slowAt = time.Now()
	}
	if time.Since(s.slowAt) < s.timing.largeTimeout() {
		keep *= longTail
	}
	if c.TrailingLogs != keep {
		c.TrailingLogs = keep
		_ = s.raft.ReloadConfig(c) // any number is valid
	}
}

// await waits for a Raft future. The wait outlives ctx until Raft commits or steps down.
func (s *raftNode) await(ctx context.Context, future raft.Future) error {
	done := make(chan error, 1)
	if !s.futures.spawn(func() { done <- future.Error() }) {
		return errClosed
	}
	defer s.transport.advancing.report(ctx, s.timing.hedge)()
	select {
	case err := <-done:
		if refusedByRaft(err) {
			return notProposed(err)
		}
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// barrier returns when the leader's machine has applied everything that was committed before the call.
func (s *raftNode) barrier(ctx context.Context) error {
	return s.await(ctx, s.raft.Barrier(s.timing.rpc))
}

// refusedByRaft reports whether Raft rejected an entry before writing it. After any other error, such as ErrLeadershipLost or a
// full disk, the entry may be in some server's log.
func refusedByRaft(err error) bool {
	return errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrEnqueueTimeout) ||
		errors.Is(err, raft.ErrLeadershipTransferInProgress)
}
