package quorum

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state"
)

// A Guard limits what other nodes may do.
type Guard interface {
	// Trusts reports whether a node may do everything, and is believed when it speaks as a server. The other methods are called
	// only for nodes that are not trusted.
	Trusts(node string) bool
	// Stream returns an error if a node may not use a kind of stream.
	Stream(node string, k Kind) error
	// Request returns an error if a node may not ask for an operation. subject is the node that the request names, or "".
	Request(node string, op Operation, subject string) error
	// Command returns a result that is not OK if a node may not propose a command. The leader calls it.
	Command(v state.View, node string, c state.Command) state.Result
	// Refused reports that a result of Command is final.
	Refused(node string, c state.Command, r state.Result)
}

// An Operation is what a forwarded request asks for.
type Operation string

// The operations.
const (
	OpCommand Operation = "command" // commit a command
	OpBarrier Operation = "barrier" // learn the latest index
	OpJoin    Operation = "join"    // get a vote
	OpLeave   Operation = "leave"   // give up a vote
	OpLead    Operation = "lead"    // become the leader
	OpRenew   Operation = "renew"   // renew a lease
	OpConfirm Operation = "confirm" // learn a server's term
	OpWho     Operation = "who"     // learn the servers
	OpRelay   Operation = "relay"   // pass on another node's request
)

// operation returns what a valid request asks for, and the node that it names.
func (r request) operation() (op Operation, subject string) {
	switch {
	case r.From != "":
		return OpRelay, r.From
	case r.Command != nil:
		return OpCommand, ""
	case r.Barrier:
		return OpBarrier, ""
	case r.Join != nil:
		return OpJoin, r.Join.Node
	case r.Leave != "":
		return OpLeave, r.Leave
	case r.Lead != "":
		return OpLead, r.Lead
	case r.Renew != nil:
		return OpRenew, r.Renew.Node
	case r.Confirm:
		return OpConfirm, ""
	case r.Who:
		return OpWho, ""
	}
	return "", ""
}

// A referral lists the servers that trusted nodes have named. A node that was off needs it to accept a leader that has joined
// meanwhile. It expires, because the committed state then takes over.
type referral struct {
	servers []string
	expires time.Time
}

const referralLifetime = 3 * askPeersAfter

// trusts reports whether the guard trusts a node, or the node is a server that this node's state doesn't list yet.
func (q *Quorum) trusts(node string) bool {
	if q.guardTrusts(node) {
		return true
	}
	if s := q.raftNode.Load(); s != nil && s.members().suffrage(node) != "" {
		return true
	}
	r := q.hint.Load()
	return r != nil && slices.Contains(r.servers, node) && time.Now().Before(r.expires)
}

func (q *Quorum) guardTrusts(node string) bool { return q.cfg.Guard == nil || q.cfg.Guard.Trusts(node) }

// checkServer returns an error unless a node may act as a server.
func (q *Quorum) checkServer(node string) error {
	if q.trusts(node) {
		return nil
	}
	return fmt.Errorf("%w: %s is not known as a server", ErrNotProposed, node)
}

// peerOf returns the authenticated name of the node that has opened a stream, or "".
func peerOf(c net.Conn) string {
	switch c := c.(type) {
	case *conn:
		return peerOf(c.Conn)
	case interface{ Peer() string }:
		return c.Peer()
	}
	return ""
}

// admitStream returns an error if the node that has opened a stream may not use it.
func (q *Quorum) admitStream(c net.Conn, k Kind) error {
	node := peerOf(c)
	if q.trusts(node) {
		return nil
	}
	return q.cfg.Guard.Stream(node, k)
}

// admitRequest checks a request from peer. It returns the node that has made it, which is another one if peer is a relay.
func (q *Quorum) admitRequest(peer string, r request) (origin string, err error) {
	if !q.trusts(peer) {
		op, subject := r.operation()
		if err := q.cfg.Guard.Request(peer, op, subject); err != nil {
			return "", notProposed(err)
		}
	}
	if r.From == "" {
		return peer, nil
	}
	origin, r.From = r.From, ""
	return q.admitRequest(origin, r)
}

// relay passes a request on to the leader.
func (q *Quorum) relay(ctx context.Context, leader, origin string, r request) (answer, error) {
	if err := q.checkServer(q.cfg.Node); err != nil {
		return answer{}, err
	}
	if origin == "" && !q.trusts(origin) { // the leader would take the request for this server's own
		return answer{}, fmt.Errorf("%w: the sender is not known", ErrNotProposed)
	}
	r.Relay = false
	if q.View().FeatureLevel() >= state.LevelTrust || !q.trusts(origin) { // older leaders reject the field
		r.From = origin
	}
	return q.forward(ctx, leader, r)
}

// proposeGuarded commits the command of a node that is not trusted, if the guard allows it.
func (s *raftNode) proposeGuarded(ctx context.Context, g Guard, node string, r request) (answer, error) {
	_, c, err := state.Decode(r.Command)
	if err != nil {
		return answer{}, notProposed(err)
	}
	// A new leader's view may be far behind until it has committed its term.
	if s.leaseManager.inTerm(s.raft.CurrentTerm()) && g.Command(s.machine.view(), node, c).OK {
		return s.serve(ctx, r)
	}
	// A refusal is final, so it must not come from a deposed leader or from a view that lags.
	if err := s.barrier(ctx); err != nil {
		return answer{}, notProposed(err)
	}
	result := g.Command(s.machine.view(), node, c)
	if result.OK {
		return s.serve(ctx, r)
	}
	if first, retry := s.machine.resultOf(r.Command); retry { // a command may end the right to propose it
		result = first
	} else {
		g.Refused(node, c, result)
	}
	return answer{Result: &result, Index: s.machine.view().Index()}, nil
}
