package authz

import (
	"fmt"

	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/wire"
)

// A linkRule is an entry for streams and the requests on them. Its request is the node that the sender speaks for, or "".
type linkRule = Rule[string]

func admitAll(state.View, string, string) error { return nil }

func inOwnName(_ state.View, node, subject string) error {
	if subject != node {
		return fmt.Errorf("only servers may speak for another node, and %s is a plain node", node)
	}
	return nil
}

// streamRules says who may open each kind of stream.
func streamRules() map[transport.Kind]linkRule {
	return map[transport.Kind]linkRule{
		transport.Raft:   {},
		transport.Follow: {Node: admitAll}, // every node has the committed state
		transport.API:    {Node: admitAll}, // each method has an entry
		transport.Enrol:  {Node: admitAll}, // with a token, or for the caller's own certificate and keys
		transport.Move:   {Node: admitAll}, // see peerRules
		transport.Bulk:   {Node: admitAll},
		transport.Wide:   {Node: admitAll},

		transport.Contacts: {Node: admitAll}, // for the caller's own tunnels
	}
}

// quorumRules says who may send each request to the quorum.
func quorumRules() map[quorum.Operation]linkRule {
	return map[quorum.Operation]linkRule{
		quorum.OpCommand: {Node: admitAll}, // each command has an entry
		quorum.OpBarrier: {Node: admitAll},
		quorum.OpWho:     {Node: admitAll},
		quorum.OpRenew:   {Node: inOwnName},
		quorum.OpLeave:   {Node: inOwnName},
		quorum.OpJoin:    {Node: inOwnName}, // a former server learns that it is out; only registered servers get a vote
		quorum.OpLead:    {},
		quorum.OpConfirm: {},
		quorum.OpRelay:   {},
	}
}

// peerRules says who may begin a stream between agents with each frame. The handlers check the sender's role in the committed
// state, in open meshes too: only they can wait for a view that lags.
func peerRules() map[wire.Type]linkRule {
	anyNode, noRequest := linkRule{Node: admitAll}, linkRule{}
	podOwner, moveSource, moveTarget := anyNode, anyNode, anyNode
	return map[wire.Type]linkRule{
		frame.Fetch: anyNode, // a layer by its digest

		frame.Preflight: podOwner, frame.Standby: podOwner, frame.Arrived: podOwner, frame.Secret: podOwner, frame.Token: podOwner,

		frame.Prepare: moveSource, frame.Layer: moveSource, frame.Files: moveSource, frame.Upper: moveSource, frame.Pages: moveSource,
		frame.Images: moveSource, frame.Ready: moveSource, frame.TakeOver: moveSource, frame.Replace: moveSource,
		frame.AwaitEnd: moveSource, frame.Held: moveSource, frame.Cold: moveSource,

		frame.Get: moveTarget,

		frame.Response: noRequest, frame.Milestone: noRequest, frame.Image: noRequest, frame.Data: noRequest, frame.End: noRequest,
		frame.Tree: noRequest, frame.Log: noRequest,
	}
}
