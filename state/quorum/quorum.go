// Package quorum replicates the state machine of package state to every node of the mesh, with Raft.
//
// Servers store the Raft log and vote. A mesh has three or five, spread over its sites. All other nodes are plain: they store
// nothing, and follow a server that streams a snapshot and then each command. View and Watch are therefore local on every node.
// Any node can propose a command. It is forwarded to the leader, through another node if the direct link is down.
//
// # Servers
//
// The servers in Config.Bootstrap create the mesh, once all of them respond and none knows of an existing one. After that, the
// leader reconciles the Raft configuration with the committed state, one change at a time. It adds the nodes that are registered
// as servers (state.Node.Server), without a vote until they have caught up. It removes those that were removed from the mesh
// (state.ForgetNode), have become plain, or are dead (Config.DeadAfter), unless that would cost the majority.
//
// A server that has lost its disk must not simply continue: it could vote twice in a term, and it lacks entries that it has
// acknowledged. So a server with an empty directory doesn't start Raft. It follows another server like a plain node, and asks the
// leader to remove it from the Raft configuration. Only then does it start Raft and join as a new member. A server that was
// removed while it was away deletes its log and rejoins in the same way. No protocol can detect a directory that was rolled back,
// so never restore one from a backup.
package quorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/drover-mesh/drover/state"
)

// Config configures Open. Raft's server IDs and addresses are node names.
type Config struct {
	// Node is this node's name.
	Node string
	// Dir holds a server's log, votes and snapshots. A plain node stores nothing there, and deletes what it stored as a server.
	Dir string
	// Server makes this node store the log and vote.
	Server bool
	// Bootstrap lists the servers that create a new mesh, and must be the same on each of them. Once the mesh exists, and on
	// other nodes, it only says whom to ask for the current servers.
	Bootstrap []Server
	// Peers returns the nodes that are reachable now. They are asked when no known server responds. It may be nil.
	Peers func() []string
	// Saved returns a View that a plain node had before this start, so that it may not need a snapshot. It may be nil.
	Saved func() state.View
	// DeadAfter is how long a server may be unreachable before it loses its vote, provided that three voters remain and a
	// majority of them responds. It rejoins automatically when it returns. 0 means never.
	DeadAfter time.Duration
	// Dial opens a stream to another node. Listen accepts the streams that other nodes open, until the listener is closed.
	Dial   func(ctx context.Context, node string, k Kind) (net.Conn, error)
	Listen func(k Kind) net.Listener
	// Forward passes data to HandleForward on another node and returns the answer. If the data was certainly not delivered, for
	// example because no connection could be made, the error must wrap ErrNotProposed.
	Forward func(ctx context.Context, node string, data []byte) ([]byte, error)
	// DialLarge and ForwardLarge carry much data, which must not delay the rest. Listen accepts those streams too, and should give
	// them a method Large() bool. ForwardLease must not queue behind other requests. They default to Dial and Forward.
	DialLarge                  func(ctx context.Context, node string, k Kind) (net.Conn, error)
	ForwardLarge, ForwardLease func(ctx context.Context, node string, data []byte) ([]byte, error)
	Log                        *slog.Logger
	// Lease is the duration of the leases that this server grants as leader. 0 means state.DefaultLease.
	Lease time.Duration
	// Clock reads the two clocks that end this node's leases: CLOCK_BOOTTIME, which counts suspend, and the wall clock. A node
	// without a Clock never holds a lease.
	Clock func() (boot time.Duration, wall time.Time)
	// Committed is called on a server for each command that it applies from its Raft log, also when it replays the log after a
	// start. Calls come one at a time, and must neither block nor use the Quorum. It may be nil.
	Committed func(Commit)
	// BeforePropose is called before a command of Propose leaves this node, and done when Propose returns. It may be nil.
	BeforePropose func(ctx context.Context, q *Quorum, c state.Command) (done func(), err error)
	// Guard limits what other nodes may do; nil trusts them all. It needs to know who calls: use HandleForwardFrom, and give the
	// connections of Listen a method Peer() string.
	Guard Guard

	timing timing // zero means wan()
}

type dialFunc = func(ctx context.Context, node string, k Kind) (net.Conn, error)

// A Commit is a command that a server has applied.
type Commit struct {
	Command       state.Command
	Result        state.Result
	Before, After state.View
	// At is when the leader appended the command. It is the same on every server.
	At time.Time
}

// A Server is a member of Raft's configuration.
type Server struct {
	Name string
}

// ErrNotProposed is wrapped by an error of Propose if the command certainly never entered a log.
var ErrNotProposed = errors.New("the command was not proposed")

var errClosed = errors.New("the quorum is closed")

// A Quorum is one node's part in the consensus. It is safe for concurrent use.
type Quorum struct {
	cfg       Config
	log       *slog.Logger
	viewCache *viewCache
	heldLease heldLease
	lag       lagWatch
	receiving transfers

	raftNode      atomic.Pointer[raftNode] // nil while this node doesn't run Raft
	follower      atomic.Pointer[follower] // nil while this node doesn't follow a server
	hint          atomic.Pointer[referral] // servers that peers have reported
	waiting       atomic.Pointer[string]   // see Status.Waiting
	generation    atomic.Uint64            // the latest recovery generation seen
	newGeneration chan struct{}            // signals a later one

	ctx    context.Context // ends when Close begins to tear down
	cancel context.CancelFunc
	tasks  tasks
	close  sync.Once
	closed error // the result of Close
}

// Open joins the consensus. A server continues from the state in Dir. ctx bounds only the call itself.
//
// The View may be stale or empty until this node has heard from the leader. Call Sync before acting on something's absence.
func Open(ctx context.Context, cfg Config) (*Quorum, error) {
	if cfg.timing == (timing{}) {
		cfg.timing = wan()
	}
	if cfg.DialLarge == nil {
		cfg.DialLarge = cfg.Dial
	}
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("opening the quorum: %w", err)
	}
	q := &Quorum{cfg: cfg, log: cfg.Log, viewCache: &viewCache{}, newGeneration: make(chan struct{}, 1)}
	q.ctx, q.cancel = context.WithCancel(context.WithoutCancel(ctx))
	if cfg.Server {
		s, d, err := q.resume()
		if err != nil {
			q.cancel()
			return nil, fmt.Errorf("opening the quorum in %s: %w", cfg.Dir, err)
		}
		q.tasks.spawn(func() { q.closed = q.serve(s, d) })
	} else {
		q.startFollowing(newMachine(q.viewCache))
		q.tasks.spawn(q.leaveRaft)
	}
	q.tasks.spawn(q.watchLag)
	if cfg.Clock != nil {
		q.tasks.spawn(q.runLease)
	}
	return q, nil
}

func (c Config) validate() error {
	switch {
	case c.Node == "":
		return errors.New("this node has no name")
	case len(c.Bootstrap) == 0 && c.Peers == nil:
		return errors.New("no servers are configured, and there are no peers to ask")
	case c.Dial == nil, c.Listen == nil, c.Forward == nil, c.Log == nil:
		return errors.New("it needs Dial, Listen, Forward and Log")
	}
	if err := state.CheckLease(c.lease()); err != nil {
		return err
	}
	seen := map[string]bool{}
	for _, s := range c.Bootstrap {
		if s.Name == "" || seen[s.Name] {
			return fmt.Errorf("server %q is listed twice, or has no name", s.Name)
		}
		seen[s.Name] = true
	}
	return nil
}

func (c Config) lease() time.Duration { return cmp.Or(c.Lease, state.DefaultLease) }

// Close hands over leadership if this node leads, then closes all streams and waits for everything that Open started. Pending
// calls of Propose return an error.
func (q *Quorum) Close() error {
	q.close.Do(func() {
		if s := q.raftNode.Load(); s != nil {
			s.handOver()
		}
		q.cancel()
		q.tasks.close()
		q.tasks.wait()
		if q.closed != nil {
			q.closed = fmt.Errorf("closing the quorum: %w", q.closed)
		}
	})
	return q.closed
}

// startFollowing follows a server from m's position, until stop is called or the quorum is closed.
func (q *Quorum) startFollowing(m *machine) (stop func()) {
	f := newFollower(q, m)
	ctx, cancel := context.WithCancel(q.ctx)
	q.follower.Store(f)
	q.tasks.spawn(func() { f.run(ctx) })
	return func() {
		cancel()
		q.follower.CompareAndSwap(f, nil)
	}
}
