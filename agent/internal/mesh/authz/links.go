package authz

import (
	"fmt"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/audit"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/wire"
)

// LinkGuard applies the table to what other nodes send outside the API, and audits its refusals. It implements [quorum.Guard].
type LinkGuard struct {
	Trust *cluster.Trust
	Audit audit.Recorder
}

// Trusts implements [quorum.Guard].
func (g LinkGuard) Trusts(node string) bool { return g.Trust.Trusts(node) }

// Open returns an error if a node may not open a kind of stream. It leaves Raft to the quorum, which calls Stream, because that
// may know of a new server before the state does.
func (g LinkGuard) Open(node string, k transport.Kind) error {
	if k == transport.Raft {
		return nil
	}
	return g.check(streamRules()[k], node, "stream "+k.String(), "")
}

// Stream implements [quorum.Guard].
func (g LinkGuard) Stream(node string, k quorum.Kind) error {
	kind := cluster.StreamKind(k)
	return g.check(streamRules()[kind], node, "stream "+kind.String(), "")
}

// Request implements [quorum.Guard].
func (g LinkGuard) Request(node string, op quorum.Operation, subject string) error {
	return g.check(quorumRules()[op], node, "quorum "+string(op), subject)
}

// PeerRequest returns an error if a node may not send a type of request to another agent.
func (g LinkGuard) PeerRequest(node string, t wire.Type) error {
	return g.check(peerRules()[t], node, fmt.Sprintf("peer request %d", t), "")
}

// Command implements [quorum.Guard].
func (LinkGuard) Command(v state.View, node string, c state.Command) state.Result {
	if err := Command(v, node, c); err != nil {
		e := api.AsError(err)
		return state.Result{Reason: e.Why, Cure: e.Cure}
	}
	return state.Result{OK: true}
}

// Refused implements [quorum.Guard].
func (g LinkGuard) Refused(node string, c state.Command, r state.Result) {
	g.record(node, "command "+string(c.Kind()), r.Reason)
}

func (g LinkGuard) check(rule linkRule, node, action, subject string) error {
	if g.Trusts(node) {
		return nil
	}
	if err := rule.checkNode(g.Trust.View(), node, subject); err != nil {
		g.record(node, action, err.Error())
		return fmt.Errorf("%s: %w", action, err)
	}
	return nil
}

func (g LinkGuard) record(node, action, reason string) {
	_ = g.Audit.Record(audit.Entry{Who: "node:" + node, Action: action, Result: audit.Denied, Reason: reason}) // refused either way
}
