package quorum

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/drover-mesh/drover/state"
)

// MaxForward is the largest message that Forward must carry in either direction, in bytes. An answer may hold a pod's manifest,
// and base64 makes a command a third larger.
const MaxForward = 2 * state.MaxCommand

// A request asks for exactly one operation. It is for the leader, unless the field says otherwise.
type request struct {
	// Command is an encoded command to commit.
	Command []byte `json:"command,omitempty"`
	// Barrier asks for an index that includes everything committed so far.
	Barrier bool `json:"barrier,omitempty"`
	// Join comes from a server that wants a vote, or checks that it still has one.
	Join *joining `json:"join,omitempty"`
	// Leave names a former server that is now a plain node.
	Leave string `json:"leave,omitempty"`
	// Lead names a server that asks for leadership.
	Lead string `json:"lead,omitempty"`
	// Renew requests a lease.
	Renew *renewal `json:"renew,omitempty"`
	// Confirm asks any server for its Raft term.
	Confirm bool `json:"confirm,omitempty"`
	// Who asks any node for its nodeInfo.
	Who bool `json:"who,omitempty"`
	// Mesh is the sender's mesh ID, if it knows one.
	Mesh string `json:"mesh,omitempty"`
	// Era is the latest recovery generation that the sender knows.
	Era uint64 `json:"era,omitempty"`
	// Relay allows a node that doesn't lead to forward the request once.
	Relay bool `json:"relay,omitempty"`
	// From is the node whose request a relay passes on.
	From string `json:"from,omitempty"`
}

// An answer comes from the leader, or from a relay that failed.
type answer struct {
	Result *state.Result `json:"result,omitempty"`
	Index  uint64        `json:"index,omitempty"`
	// Member is the joining or leaving node's place in the Raft configuration: "voter", "nonvoter" or "". Server means that it is
	// registered as a server.
	Member string `json:"member,omitempty"`
	Server bool   `json:"server,omitempty"`
	// Grant answers Renew.
	Grant *grant `json:"grant,omitempty"`
	// Term answers Confirm.
	Term uint64 `json:"term,omitempty"`
	// Era is the recovery generation that the joining server will be in.
	Era uint64 `json:"era,omitempty"`
	// Standing answers Who.
	Standing *nodeInfo `json:"standing,omitempty"`

	Error string `json:"error,omitempty"`
	// NotProposed means that Error wraps ErrNotProposed.
	NotProposed bool `json:"notProposed,omitempty"`
}

// forward sends a request to a node and returns its answer.
func (q *Quorum) forward(ctx context.Context, node string, r request) (answer, error) {
	if err := q.checkServer(node); err != nil && !r.Who {
		return answer{}, err
	}
	r.Mesh, r.Era = q.View().MeshID(), q.generation.Load()
	data, err := encode(r)
	if err != nil {
		return answer{}, fmt.Errorf("encoding a request: %w", notProposed(err))
	}
	reply, err := q.cfg.forward(ctx, node, r, data)
	if err != nil {
		return answer{}, fmt.Errorf("forwarding to %s: %w", node, err)
	}
	var a answer
	if err := strict(reply, &a); err != nil {
		return answer{}, fmt.Errorf("reading the answer of %s: %w", node, err)
	}
	switch {
	case a.NotProposed:
		return answer{}, fmt.Errorf("%s: %w: %s", node, ErrNotProposed, a.Error)
	case a.Error != "":
		return answer{}, fmt.Errorf("%s: %s", node, a.Error)
	case r.Command != nil && a.Result == nil:
		return answer{}, fmt.Errorf("%s answered without a result", node)
	}
	return a, nil
}

func (c Config) forward(ctx context.Context, node string, r request, encoded []byte) ([]byte, error) {
	switch {
	case r.large() && c.ForwardLarge != nil:
		return c.ForwardLarge(ctx, node, encoded)
	case (r.Renew != nil || r.Confirm) && c.ForwardLease != nil:
		return c.ForwardLease(ctx, node, encoded)
	}
	return c.Forward(ctx, node, encoded)
}

// HandleForward is the receiving side of Config.Forward. The caller must have authenticated the sending node. An error means that
// data is not a valid request. All other failures are reported in the answer.
func (q *Quorum) HandleForward(ctx context.Context, data []byte) ([]byte, error) {
	return q.HandleForwardFrom(ctx, "", data)
}

// HandleForwardFrom is HandleForward with the authenticated name of the sender, which Config.Guard needs.
func (q *Quorum) HandleForwardFrom(ctx context.Context, peer string, data []byte) ([]byte, error) {
	var r request
	if err := strict(data, &r); err != nil {
		return nil, fmt.Errorf("reading a forwarded request: %w", err)
	}
	if err := r.validate(); err != nil {
		return nil, fmt.Errorf("a forwarded request: %w", err)
	}
	a, err := q.handle(ctx, peer, r)
	if err != nil {
		a = answer{Error: err.Error(), NotProposed: errors.Is(err, ErrNotProposed)}
	}
	return encode(a)
}

// validate rejects malformed requests, and commands that the machine could not decode.
func (r request) validate() error {
	asked := 0
	for _, is := range []bool{r.Command != nil, r.Barrier, r.Join != nil, r.Leave != "", r.Lead != "", r.Renew != nil, r.Confirm, r.Who} {
		if is {
			asked++
		}
	}
	if asked != 1 {
		return fmt.Errorf("it has %d operations, want 1", asked)
	}
	if r.Command != nil {
		_, c, err := state.Decode(r.Command)
		if err == nil {
			err = checkProposable(c)
		}
		return err
	}
	return nil
}

func (q *Quorum) handle(ctx context.Context, peer string, r request) (answer, error) {
	if q.ctx.Err() != nil {
		return answer{}, notProposed(errClosed)
	}
	origin, err := q.admitRequest(peer, r)
	if err != nil {
		return answer{}, err
	}
	if r.Mesh != "" && q.trusts(peer) {
		q.observeGeneration(r.Mesh, r.Era)
	}
	if r.Who {
		return answer{Standing: q.nodeInfo(), Index: q.View().Index()}, nil
	}
	if err := q.checkGeneration(r); err != nil {
		return answer{}, err
	}
	leader, s := q.Leader(), q.raftNode.Load()
	leads, mesh := s != nil && s.leads(), q.View().MeshID()
	switch {
	case !sameMesh(r.Mesh, mesh) || leads && r.Mesh != "" && r.Mesh != mesh:
		return answer{}, fmt.Errorf("%w: %s is in another mesh", ErrNotProposed, q.cfg.Node)
	case r.Confirm && s == nil:
		return answer{}, fmt.Errorf("%w: %s is not a server", ErrNotProposed, q.cfg.Node)
	case r.Confirm:
		return answer{Term: s.raft.CurrentTerm()}, nil
	case leads && r.Command != nil && !q.trusts(origin):
		return s.proposeGuarded(ctx, q.cfg.Guard, origin, r)
	case leads:
		return s.serve(ctx, r)
	case leader != "" && leader != q.cfg.Node && r.Relay:
		return q.relay(ctx, leader, origin, r)
	case leader != "" && leader != q.cfg.Node:
		return answer{}, fmt.Errorf("%w: %s is not the leader, it follows %s", ErrNotProposed, q.cfg.Node, leader)
	}
	return answer{}, fmt.Errorf("%w: %s knows no leader", ErrNotProposed, q.cfg.Node)
}

// encode doesn't escape HTML, so a manifest's bytes stay unchanged.
func encode(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return b.Bytes(), err
}

// strict decodes one value without unknown fields, of MaxForward bytes at most.
func strict(data []byte, v any) error {
	if len(data) > MaxForward {
		return fmt.Errorf("%d bytes are more than the limit of %d", len(data), MaxForward)
	}
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return err
	}
	if d.More() {
		return errors.New("something follows it")
	}
	return nil
}
