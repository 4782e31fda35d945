package enroll

import (
	"context"
	"crypto/ed25519"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// requestTimeout limits the handling of one certificate request.
const requestTimeout = 15 * time.Second

// Enroller issues certificates if this node has the key of the mesh's authority. It issues a first one to a host with a token,
// and a new one to a node whose certificate is expiring. Without the key, it refers the requester to nodes that have it.
type Enroller struct {
	Node     string
	Identity func() *transport.Identity
	State    cluster.State
	Settings func() transport.Settings // the mesh's settings, for joining nodes
	Log      *slog.Logger

	// Self is this node's [state.Node.Contact], and NodeCIDR that of its configuration.
	Self     state.Node
	NodeCIDR netip.Prefix
}

// requester identifies the sender of a request.
type requester struct {
	node       string       // authenticated name; "" for a joining host
	generation uint64       // the generation of its certificate
	key        state.Digest // the key of its certificate
	from       net.Addr
}

// Serve handles the streams of a listener until ctx ends, and then waits for the handlers.
func (e *Enroller) Serve(ctx context.Context, ln net.Listener) error {
	return peer.ServeStreams(ctx, ln, func(c *transport.Conn) { e.handle(ctx, c) })
}

// handle reads a request and responds to it.
func (e *Enroller) handle(ctx context.Context, c *transport.Conn) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_ = c.SetDeadline(time.Now().Add(requestTimeout)) // a failure shows in the first read
	who := requester{node: c.Peer(), generation: c.Generation(), key: c.PeerKey(), from: c.RemoteAddr()}
	var answer transport.EnrolAnswer
	r, err := transport.ReadEnrolRequest(c)
	if err == nil {
		answer, err = e.answer(ctx, who, r)
	}
	if err != nil {
		refused := api.AsError(err)
		e.Log.Warn("refused to enrol a node", "from", who.from, "node", r.Node, "token", tokenID(r), "reason", refused.Error())
		answer = transport.EnrolAnswer{Refusal: &transport.Refusal{Code: string(refused.Code), Why: refused.Why, Cure: refused.Cure}}
	}
	if err := answer.Write(c); err != nil {
		e.Log.Warn("could not send the enrolment response", "from", who.from, "node", r.Node, "err", err)
	}
}

func tokenID(r transport.EnrolRequest) string {
	id, _, err := r.Token()
	if err != nil {
		return "none"
	}
	return id
}

// answer grants or refuses a request. A refusal is an [api.Error].
func (e *Enroller) answer(ctx context.Context, who requester, r transport.EnrolRequest) (transport.EnrolAnswer, error) {
	if r.Keys != "" {
		return e.share(ctx, who, r.Keys)
	}
	key, err := r.PublicKey()
	if err == nil {
		err = transport.CheckNode(r.Node)
	}
	if err != nil {
		return transport.EnrolAnswer{}, api.Errorf(api.InvalidArgument, "", "%w", err)
	}
	if e.Identity().Authority == nil {
		return e.refer(ctx)
	}
	if who.node != "" {
		return e.renew(who, r, key)
	}
	return e.admit(ctx, who, r, key)
}

// refer responds with the nodes that can enrol.
func (e *Enroller) refer(ctx context.Context) (transport.EnrolAnswer, error) {
	a := transport.EnrolAnswer{Elsewhere: outside(ctx, e.State.View(), Signers(e.State.View(), e.Node))}
	if len(a.Elsewhere) == 0 {
		return a, ErrNoAuthority(e.Node)
	}
	return a, nil
}

// Signers returns the nodes that can enrol others, excluding the node named except.
func Signers(v state.View, except string) (places []transport.Place) {
	for _, n := range v.Nodes() {
		if n.Enrols && n.Name != except && signs(v, n.Name) {
			places = append(places, transport.Place{Node: n.Name, Addr: n.Addr})
		}
	}
	return places
}

// ErrNoAuthority returns the error for a node that knows no node with the authority's key.
func ErrNoAuthority(node string) *api.Error {
	return api.Errorf(api.FailedPrecondition, "", "no node that %s knows has the key of the mesh's authority, so none can enrol another", node).
		WithCure("copy ca.key, from where drover mesh init made it, into the identity directory of a server (mode 600), and restart its agent")
}

// admit enrols a host that presents a token.
func (e *Enroller) admit(ctx context.Context, who requester, r transport.EnrolRequest, key ed25519.PublicKey) (transport.EnrolAnswer, error) {
	now := time.Now()
	if why := r.ClockTooFar(now); why != "" {
		return transport.EnrolAnswer{}, api.Errorf(api.FailedPrecondition, "", "%s", why).WithCure("set the clock there: timedatectl shows and sets it")
	}
	id, hash, err := r.Token()
	if err != nil {
		return transport.EnrolAnswer{}, api.Errorf(api.InvalidArgument, "", "%w", err)
	}
	digest, err := transport.KeyDigest(key)
	if err != nil {
		return transport.EnrolAnswer{}, err
	}
	if r.Kubernetes != nil {
		if err := e.admitsCluster(id, hash, r.Node, *r.Kubernetes); err != nil {
			return transport.EnrolAnswer{}, err
		}
	}
	use := state.UseToken{ID: id, Hash: hash, Node: r.Node, Key: digest, At: now, FeatureLevel: r.FeatureLevel}
	how, err := e.judge(ctx, who, r, use)
	if err != nil {
		return transport.EnrolAnswer{}, err
	}
	use.Tunnelled = how.tunnelled
	result, err := e.State.Propose(ctx, use)
	if err == nil && !result.OK && !e.State.View().Gate(use).OK {
		use.FeatureLevel = state.LevelBase // a mesh at level 0 can't log the level, and admits every version
		result, err = e.State.Propose(ctx, use)
	}
	switch {
	case err != nil:
		return transport.EnrolAnswer{}, api.Errorf(api.Unavailable, "", "node %s could not commit the enrolment: %w", e.Node, err)
	case !result.OK:
		return transport.EnrolAnswer{}, e.refused(id, result)
	case result.Enrolment == nil || result.Enrolment.Key != digest:
		return transport.EnrolAnswer{}, api.Errorf(api.Internal, "", "token %s was used by another host at the same moment", id)
	}
	a, err := e.credentials(*result.Enrolment, key)
	if err != nil {
		return transport.EnrolAnswer{}, err
	}
	if a.Settings.Address = result.Enrolment.Address; a.Settings.Address.IsValid() {
		a.Settings.Endpoints = how.endpoints
		if !a.Settings.NodeCIDR.IsValid() { // this enrolment has chosen it, and the view lags
			a.Settings.NodeCIDR = state.DefaultNodeCIDR()
		}
	}
	if !a.Settings.NodeCIDR.IsValid() {
		a.Settings.JoinEndpoints = nil
	}
	e.Log.Info("enrolled a node", "node", r.Node, "server", result.Enrolment.Server, "generation", result.Enrolment.Generation, "token", id, "from", who.from)
	return a, nil
}

// admitsCluster refuses a Kubernetes node that could never take part, so that it leaves no record in the mesh. The reason describes
// other clusters, so a host without a token of this mesh gets only the token's refusal.
func (e *Enroller) admitsCluster(token string, hash state.Digest, node string, k state.KubernetesNode) error {
	v := e.State.View()
	if t, ok := v.Token(token); !ok || t.Hash != hash {
		return nil
	}
	for _, r := range []state.Result{v.Gate(state.JoinCluster{Kubernetes: k}), v.AdmitsCluster(node, k)} {
		if !r.OK {
			return api.Errorf(api.FailedPrecondition, "", "%s", r.Reason).WithCure(r.Cure)
		}
	}
	return nil
}

// refused returns the error for a token that the mesh has refused.
func (e *Enroller) refused(token string, r state.Result) error {
	code := api.FailedPrecondition
	if _, known := e.State.View().Token(token); !known {
		code = api.NotFound
	}
	return api.Errorf(code, "", "%s", r.Reason).WithCure(r.Cure)
}

// credentials returns everything that an admitted node needs. A server also gets the authority's key, so that the mesh can
// still grow after its first node is gone.
func (e *Enroller) credentials(en state.Enrolment, key ed25519.PublicKey) (a transport.EnrolAnswer, err error) {
	id := e.Identity()
	if a.Certificate, err = id.Authority.Certify(en.Node, en.Generation, key); err != nil {
		return a, err
	}
	if en.Server {
		if a.AuthorityKey, err = id.Authority.Key(); err != nil {
			return a, err
		}
	}
	a.Authority, a.GossipKey = id.AuthorityCertificate(), id.GossipKey
	a.Settings = e.Settings()
	a.Settings.Server = en.Server
	return a, nil
}

// renew issues a node a new certificate with the same name and generation.
func (e *Enroller) renew(who requester, r transport.EnrolRequest, key ed25519.PublicKey) (a transport.EnrolAnswer, err error) {
	if r.Node != who.node {
		return a, api.Errorf(api.InvalidArgument, "", "node %s asks for a certificate of node %s", who.node, r.Node)
	}
	id, v := e.Identity(), e.State.View()
	if reason := v.Revoked(who.node, who.generation); reason != "" {
		return a, api.Errorf(api.FailedPrecondition, "", "%s", reason)
	}
	digest, err := transport.KeyDigest(key)
	if err != nil {
		return a, err
	}
	if en, ok := v.Enrolment(who.node); ok && en.Generation == who.generation && en.Key != "" && en.Key != digest {
		return a, api.Errorf(api.FailedPrecondition, "", "node %s enrolled with another key", who.node)
	}
	// A certificate that was forged with the old CA's key must not earn one from the new CA. A view can lag behind the keyring.
	if rotating := len(id.Keys(state.KeyCA)) > 1 || v.Rotation(state.KeyCA).Busy(); rotating && v.NodeKey(who.node) != digest {
		return a, api.Errorf(api.PermissionDenied, "", "the mesh does not know node %s by this key", who.node)
	}
	if a.Certificate, err = id.Authority.Certify(who.node, who.generation, key); err != nil {
		return a, err
	}
	e.Log.Info("renewed a certificate", "node", who.node, "generation", who.generation)
	return a, nil
}

// maxContacts is the most gossip addresses that a joining node is given.
const maxContacts = 8

// Settings returns the mesh's settings that a joining node needs.
func Settings(c configs.Config, v state.View) transport.Settings {
	s := transport.Settings{
		PodCIDR: c.PodCIDR, PodCIDR6: v.PodCIDR6(), Backend: c.Overlay.Backend, OverlayVNI: c.Overlay.VNI, OverlayPort: c.Overlay.Port,
		InnerPort: c.Overlay.InnerPort, Gossip: []netip.AddrPort{c.Gossip}, Servers: cluster.TrustedServers(v),
	}
	if v.PodCIDR().IsValid() {
		s.PodCIDR = v.PodCIDR()
	}
	s.NodeCIDR = v.Network().NodeCIDR
	s.JoinEndpoints = Entrances(state.Node{Addr: c.Address, Endpoints: c.Endpoints}, s.NodeCIDR)
	for _, n := range v.Nodes() {
		if n.Name != c.Node && n.Gossip.IsValid() && len(s.Gossip) < maxContacts {
			s.Gossip = append(s.Gossip, n.Gossip)
		}
		if n.Name != c.Node && n.Server && len(s.JoinEndpoints) < maxContacts {
			s.JoinEndpoints = append(s.JoinEndpoints, Entrances(n, s.NodeCIDR)...)
		}
	}
	return s
}
