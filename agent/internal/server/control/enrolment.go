package control

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/enroll"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// Enrolment serves the API for join tokens.
type Enrolment struct {
	Config    configs.Config
	Quorum    *quorum.Quorum
	Reader    *cluster.Reader
	Transport *transport.Transport
}

// The limits of a token's lifetime.
const (
	minTokenLifetime = time.Minute
	maxTokenLifetime = 30 * 24 * time.Hour
)

// CreateToken implements [api.Enrolment].
func (h *Enrolment) CreateToken(ctx context.Context, o api.TokenOptions) (api.NewToken, error) {
	const what = "creating a token"
	if err := checkToken(o); err != nil {
		return api.NewToken{}, err
	}
	addr, err := h.joinAddress(ctx)
	if err != nil {
		return api.NewToken{}, err
	}
	now := time.Now()
	token := transport.NewToken(h.Transport.Identity().Fingerprint())
	record := state.Token{
		ID: token.ID(), Hash: token.Hash(), Server: o.Server, Node: o.Node, Uses: o.Uses, Created: now.UTC(), Expires: now.Add(o.Lifetime).UTC(),
	}
	r, err := h.Quorum.Propose(ctx, state.CreateToken{
		ID: record.ID, Hash: record.Hash, Server: record.Server, Node: record.Node, Uses: record.Uses, Created: record.Created, Expires: record.Expires,
		Maker: h.maker(ctx),
	})
	if err != nil {
		return api.NewToken{}, api.Errorf(api.Unavailable, what, "could not commit the change: %w", err).
			WithCure("drover status shows whether the mesh has a leader")
	}
	if !r.OK {
		return api.NewToken{}, api.Errorf(api.FailedPrecondition, what, "%s", r.Reason).WithCure(r.Cure)
	}
	return api.NewToken{Token: describeToken(record, now), Secret: token.String(), Address: addr}, nil
}

// maker returns the caller as a token's maker, if the mesh's feature level can record one.
func (h *Enrolment) maker(ctx context.Context) state.Maker {
	caller, _ := authz.CallerOf(ctx)
	by := state.Maker{UserID: caller.UserID}
	if by.UserID == "" {
		by.Node = cmp.Or(caller.Node, h.Config.Node)
	}
	if !h.Quorum.View().Gate(state.CreateToken{Maker: by}).OK {
		return state.Maker{}
	}
	return by
}

func checkToken(o api.TokenOptions) error {
	e := &api.Error{Code: api.InvalidArgument, What: "creating a token"}
	if o.Node != "" {
		if err := transport.CheckNode(o.Node); err != nil {
			e.Violations = append(e.Violations, api.Violation{Field: "node", Why: err.Error()})
		}
	}
	if o.Uses < 1 || o.Uses > state.MaxTokenUses {
		e.Violations = append(e.Violations, api.Violation{Field: "uses", Why: fmt.Sprintf("%d is not between 1 and %d", o.Uses, state.MaxTokenUses)})
	} else if o.Node != "" && o.Uses > 1 {
		e.Violations = append(e.Violations, api.Violation{Field: "uses", Why: "only one node can have the name " + o.Node})
	}
	if o.Lifetime < minTokenLifetime || o.Lifetime > maxTokenLifetime {
		why := fmt.Sprintf("%v is not between %v and %v", o.Lifetime, minTokenLifetime, maxTokenLifetime)
		e.Violations = append(e.Violations, api.Violation{Field: "expires", Why: why})
	}
	if len(e.Violations) > 0 {
		return e
	}
	return nil
}

// joinAddress returns the address of a node that new nodes can reach, and that can enrol them. It prefers this node.
func (h *Enrolment) joinAddress(ctx context.Context) (string, error) {
	if h.Config.Trust == configs.Strict { // nobody may join a new mesh before it is strict
		select {
		case <-h.Reader.CaughtUp():
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
	own := enroll.Entrances(state.Node{Addr: h.Config.Address, Endpoints: h.Config.Endpoints}, h.Config.NodeCIDR)
	if h.Transport.Identity().Authority != nil && len(own) > 0 {
		return own[0], nil
	}
	v, err := h.Reader.View(ctx, "creating a token")
	if err != nil {
		return "", err
	}
	for _, p := range enroll.Signers(v, h.Config.Node) {
		n, _ := v.Node(p.Node)
		for _, addr := range enroll.Entrances(n, v.Network().NodeCIDR) {
			return addr, nil
		}
	}
	e := enroll.ErrNoAuthority(h.Config.Node)
	e.What = "creating a token"
	return "", e
}

// ListTokens implements [api.Enrolment].
func (h *Enrolment) ListTokens(ctx context.Context) ([]api.Token, error) {
	// Catch up, so that a new token is listed. Without a leader, this node's view is better than nothing.
	syncCtx, cancel := context.WithTimeout(ctx, cluster.CatchUpTimeout)
	defer cancel()
	_ = h.Quorum.Sync(syncCtx)
	v, err := h.Reader.View(ctx, "listing tokens")
	if err != nil {
		return nil, err
	}
	now := time.Now()
	out := []api.Token{}
	for _, t := range v.Tokens() {
		out = append(out, describeToken(t, now))
	}
	return out, nil
}

// RevokeToken implements [api.Enrolment].
func (h *Enrolment) RevokeToken(ctx context.Context, id string) (api.Token, error) {
	what := "revoking token " + id
	r, err := h.Quorum.Propose(ctx, state.RevokeToken{ID: id, Reason: "by an operator at " + h.Config.Node})
	if err == nil && r.OK {
		err = h.Quorum.Sync(ctx)
	}
	if err != nil {
		return api.Token{}, api.Errorf(api.Unavailable, what, "could not commit the change: %w", err).
			WithCure("drover status shows whether the mesh has a leader")
	}
	t, ok := h.Quorum.View().Token(id)
	if !r.OK || !ok {
		return api.Token{}, api.Errorf(api.NotFound, what, "the mesh has no such token").WithCure("drover mesh token ls shows the tokens")
	}
	return describeToken(t, time.Now()), nil
}

func describeToken(t state.Token, now time.Time) api.Token {
	out := api.Token{
		ID: t.ID, Server: t.Server, Node: t.Node, Uses: t.Uses, UsesLeft: t.Left(), Created: t.Created, Expires: t.Expires,
		State: api.TokenUsable, Reason: t.Revoked, UsedBy: []string{},
	}
	for _, u := range t.Used {
		out.UsedBy = append(out.UsedBy, u.Node)
	}
	switch {
	case t.Revoked != "":
		out.State = api.TokenRevoked
	case t.Left() < 1:
		out.State = api.TokenUsed
	case !now.Before(t.Expires):
		out.State = api.TokenExpired
	}
	return out
}
