package quorum

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/drover-mesh/drover/state"
)

const (
	// seekAtMost is the longest interval between attempts to switch to a better server.
	seekAtMost = 30 * time.Second
	// askPeersAfter is the interval between queries of other nodes while no known server responds.
	askPeersAfter = 5 * time.Second
)

// A follower replicates the state from one server. It prefers the leader, which learns of commits first.
type follower struct {
	*Quorum
	machine   *machine
	saved     atomic.Pointer[state.View] // see Config.Saved; nil once the machine has a state
	queried   time.Time
	suspected chan struct{} // signals that the current server may be unreachable
	newLeader notifier
	arriving  atomic.Bool // an entry or a snapshot is being received

	mu      sync.Mutex
	from    string // the current server
	info    serverInfo
	heard   time.Time
	problem string // what is wrong with the stream, for the user
}

func newFollower(q *Quorum, m *machine) *follower {
	return &follower{Quorum: q, machine: m, suspected: make(chan struct{}, 1)}
}

// session is a connection to the server that is followed.
type session struct {
	node  string
	conn  net.Conn
	r     *bufio.Reader
	large bool
	heard func() // called for all data after the handshake
}

func (s *session) Read(b []byte) (int, error) {
	n, err := s.conn.Read(b)
	if n > 0 && s.heard != nil {
		s.heard()
	}
	return n, err
}

func (s *session) close() { _ = s.conn.Close() }

// run follows one server after another until ctx ends.
func (f *follower) run(ctx context.Context) {
	f.loadSaved()
	var s *session
	wait := f.cfg.timing.retry
	for ctx.Err() == nil {
		if s == nil {
			s = f.connect(ctx)
		}
		if s != nil {
			f.log.Info("following a server", "server", s.node)
			begun := time.Now()
			f.follows(s.node)
			for node := s.node; s != nil && s.node == node; {
				s = f.follow(ctx, s)
			}
			f.follows("")
			if time.Since(begun) > f.cfg.timing.silence() {
				wait = f.cfg.timing.retry
			}
		}
		if s == nil {
			select {
			case <-time.After(wait):
			case <-ctx.Done():
			}
			wait = min(2*wait, f.cfg.timing.silence())
		}
	}
	if s != nil {
		s.close()
	}
}

// connect finds a server to follow, preferably one that knows a leader.
func (f *follower) connect(ctx context.Context) *session {
	known := f.servers()
	for _, led := range []bool{true, false} {
		if s, ok := f.dialAny(ctx, known, led); ok {
			return s
		}
	}
	switch {
	case len(known) == 0: // take the first answer, so as not to wait for a node that is down
		f.queryNodesUntil(ctx, f.contacts(), nodeInfo.namesServers)
	case time.Since(f.queried) > askPeersAfter:
		f.queryNodes(ctx, f.contacts()) // they may know other servers
		f.queried = time.Now()
	}
	return nil
}

// dialAny connects to the first of the servers that responds.
func (f *follower) dialAny(ctx context.Context, servers []string, led bool) (*session, bool) {
	var routes []func(context.Context) (*session, error)
	for _, node := range servers {
		routes = append(routes, func(ctx context.Context) (*session, error) { return f.dial(ctx, node, led, false) })
	}
	s, ok, errs := hedge(ctx, &f.tasks, f.cfg.timing.hedge, routes, (*session).close)
	if !ok && len(errs) > 0 {
		f.log.Debug("no server can be followed", "error", errors.Join(errs...))
	}
	return s, ok
}

// dial connects to a server. If led is set, the server must know a leader.
func (f *follower) dial(ctx context.Context, node string, led, large bool) (*session, error) {
	if err := f.checkServer(node); err != nil {
		return nil, err
	}
	dial, timeout, silence := f.cfg.Dial, f.cfg.timing.rpc, f.cfg.timing.silence()
	if large {
		dial, timeout, silence = f.cfg.DialLarge, f.cfg.timing.stall(), f.cfg.timing.largeTimeout()
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := dial(ctx, node, Follow)
	if err != nil {
		return nil, fmt.Errorf("following %s: %w", node, err)
	}
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	s := &session{node: node, conn: deadlineConn{c, silence, timeout}, large: large}
	err = f.handshake(s, led)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("following %s: %w", node, err)
	}
	return s, nil
}

func (f *follower) handshake(s *session, led bool) error {
	s.r = bufio.NewReaderSize(s, maxPart)
	h := hello{Node: f.cfg.Node, At: positionOf(f.machine.view()), Deflate: true, Frugal: true, Large: s.large}
	if saved := f.saved.Load(); saved != nil {
		h.Saved = positionOf(*saved)
	}
	if err := writeMessage(s.conn, frameHello, h); err != nil {
		return err
	}
	var n serverInfo
	if err := readMessage(s.r, frameInfo, &n); err != nil {
		return err
	}
	if led && n.Leader == "" {
		return errors.New("it knows no leader")
	}
	s.heard = f.hear
	return f.observe(n)
}

// follow applies a server's stream until it ends, or until a better server is found. It returns the next session, if it has one.
func (f *follower) follow(ctx context.Context, s *session) *session {
	defer context.AfterFunc(ctx, s.close)()
	seeking, stop := context.WithCancel(ctx)
	better := make(chan *session, 1)
	if s.large { // another server would start again
		defer f.receiving.begin()()
		close(better)
	} else if !f.tasks.spawn(func() {
		defer close(better)
		if b := f.seek(seeking, s.node); b != nil {
			better <- b
			s.close()
		}
	}) {
		close(better)
	}
	err := f.receive(s)
	s.close()
	stop()
	next := <-better
	if next == nil && errors.Is(err, errSwitch) {
		next, err = f.dial(ctx, s.node, false, !s.large)
	}
	if err != nil && ctx.Err() == nil {
		f.log.Info("stopped following a server", "server", s.node, "cause", err)
	}
	return next
}

// suspect starts the search for another server at once, because the current one is overdue.
func (f *follower) suspect() {
	select {
	case f.suspected <- struct{}{}:
	default:
	}
}

// seek returns a server that is better than node, or nil when ctx ends.
func (f *follower) seek(ctx context.Context, node string) *session {
	select {
	case <-f.suspected: // that was about the previous server
	default:
	}
	wait, newLeader := f.cfg.timing.seek(), f.newLeader.watch(ctx)
	for {
		var targets []string
		var due <-chan time.Time
		if f.leader() != node {
			due = time.After(wait)
		}
		select {
		case <-newLeader:
		case <-due:
			targets = f.better(node)
		case <-f.suspected:
			targets = f.others(node)
		case <-ctx.Done():
			return nil
		}
		// Another server would start again with what is arriving. If that stalls, the session ends anyway.
		if len(targets) == 0 || f.arriving.Load() {
			wait = f.cfg.timing.seek()
			continue
		}
		if s, ok := f.dialAny(ctx, targets, true); ok {
			return s
		}
		wait = min(2*wait, seekAtMost)
	}
}

// better returns the servers that are preferable to node.
func (f *follower) better(node string) []string {
	switch leader := f.leader(); leader {
	case node:
		return nil
	case "":
		return f.others(node)
	default:
		return []string{leader}
	}
}

// others returns all servers except node.
func (f *follower) others(node string) []string {
	return slices.DeleteFunc(f.servers(), func(s string) bool { return s == node })
}

func (f *follower) hear() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.heard = time.Now()
}

// follows records the current server.
func (f *follower) follows(node string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.from = node
}

// lastInfo returns the latest server info, its age (negative if there is none), and the current server.
func (f *follower) lastInfo() (n serverInfo, ago time.Duration, from string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.heard.IsZero() {
		return f.info, -1, f.from
	}
	return f.info, time.Since(f.heard), f.from
}

func (f *follower) currentProblem() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.problem
}

// leader returns the leader that a server reported recently, or "".
func (f *follower) leader() string {
	n, ago, _ := f.lastInfo()
	if ago > 2*f.cfg.timing.silence() {
		return ""
	}
	return n.Leader
}
