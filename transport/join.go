package transport

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/drover-mesh/drover/state"
)

const (
	// joinAttempt limits one enrolment attempt, during which the node may have to wait for its quorum.
	joinAttempt = 20 * time.Second
	// joinPause is the minimum time between two attempts, see joinerEvery.
	joinPause = 2 * time.Second
	// maxPlaces limits how many nodes a host asks, including those that responses refer it to.
	maxPlaces = 16
)

// JoinConfig says which mesh a host joins, and under which name.
type JoinConfig struct {
	Token Token
	Addr  netip.AddrPort // QUIC address of any node of the mesh
	Node  string         // name of the new node
	Key   crypto.Signer  // Ed25519 key of the new node; it never leaves the host
	// Address is where the new node would listen, and Endpoints are its public addresses or names. The mesh tests whether it reaches
	// the host there. A host without a suitable IPv4 address gives 0.0.0.0 and its port.
	Address   netip.AddrPort
	Endpoints []string
	// Kubernetes describes the new node if it is a Kubernetes node.
	Kubernetes *state.KubernetesNode
	// Waiting is called before each retry with the reason why the last attempt failed. It may be nil.
	Waiting func(why string)
}

// JoinError says why a host could not join.
type JoinError struct {
	Refusal
	// Unknown means that a response was lost, so the token may have been used. Joining again with the same key resumes the
	// join.
	Unknown bool
}

func (e *JoinError) Error() string { return e.Why }

const (
	unavailable        = "unavailable"
	failedPrecondition = "failed_precondition"
)

func refusal(code, hint, why string, args ...any) *JoinError {
	return &JoinError{Refusal: Refusal{Code: code, Why: fmt.Sprintf(why, args...), Cure: hint}}
}

// Join enrols a host in a mesh and returns its credentials and settings. The node must prove that it belongs to the mesh that
// issued the token before Join sends the token's secret. Join retries until ctx ends if the node does not respond, is busy or
// has no leader. All errors are of type *[JoinError].
func Join(ctx context.Context, c JoinConfig) (*Admission, error) {
	request, err := requestCertificate(c.Node, c.Key)
	if err != nil {
		return nil, refusal("internal", "", "%s", err)
	}
	j := &joining{JoinConfig: c, request: request, places: []Place{{Addr: c.Addr}}}
	if listen := c.Address; listen.IsValid() {
		if len(c.Endpoints) > 0 {
			listen = netip.AddrPortFrom(netip.IPv4Unspecified(), listen.Port()) // Go listens on IPv6 too
		}
		var stop func()
		j.nonce, stop = answerDialBacks(listen)
		defer stop()
	}
	for {
		admission, failure := j.round(ctx)
		if failure == nil {
			return admission, nil
		}
		failure.Unknown = j.unknown
		if failure.Code != unavailable {
			return nil, failure
		}
		if c.Waiting != nil && ctx.Err() == nil {
			c.Waiting(failure.Why)
		}
		select {
		case <-ctx.Done():
			return nil, failure
		case <-time.After(joinPause):
		}
	}
}

// joining is the state of a Join in progress.
type joining struct {
	JoinConfig
	request []byte
	nonce   []byte
	places  []Place // the nodes to ask
	sent    bool    // the request was sent to the last node asked
	unknown bool    // the outcome of some request is unknown
}

// round asks each node once, until one admits the host or refuses it permanently. Nodes that a response refers to are asked in
// this round and in later ones.
func (j *joining) round(ctx context.Context) (*Admission, *JoinError) {
	var last *JoinError
	for i := 0; i < len(j.places); i++ {
		place := j.places[i]
		answer, proof, err := j.ask(ctx, place.Addr)
		if err != nil {
			j.unknown = j.unknown || j.sent
		} else {
			switch {
			case answer.Refusal != nil:
				err = &JoinError{Refusal: *answer.Refusal}
				j.unknown = j.unknown || err.Code == unavailable
			case len(answer.Certificate) == 0:
				err = refusal(unavailable, "", "node %s refers to nodes that have the key of the mesh's authority, and none of them answers", proof.node)
				j.refer(answer.Elsewhere)
			default:
				return j.admit(answer, proof)
			}
		}
		if err.Code != unavailable {
			return nil, err
		}
		if last == nil || j.sent { // prefer the error of a node that got the request over an earlier referral
			last = err
		}
	}
	return nil, last
}

func (j *joining) refer(places []Place) {
	for _, p := range places {
		known := slices.ContainsFunc(j.places, func(q Place) bool { return q.Addr == p.Addr })
		if !known && p.Addr.IsValid() && len(j.places) < maxPlaces {
			j.places = append(j.places, p)
		}
	}
}

// proof is the verified identity of the node that responded to a joining host.
type proof struct {
	subject
	authority *x509.Certificate
}

// ask sends the request to a node, and returns its answer.
func (j *joining) ask(ctx context.Context, addr netip.AddrPort) (EnrolAnswer, proof, *JoinError) {
	j.sent = false
	ctx, cancel := context.WithTimeout(ctx, joinAttempt)
	defer cancel()
	fail := func(err error) (EnrolAnswer, proof, *JoinError) {
		return EnrolAnswer{}, proof{}, refusal(unavailable, "", "asking %s: %s", addr, err)
	}
	transport, release, err := ownSocket()
	if err != nil {
		return fail(err)
	}
	defer release()
	var p proof
	var doubt *JoinError
	config := j.Token.tlsConfig(func(got proof, err *JoinError) { p, doubt = got, err })
	conn, err := transport.Dial(ctx, net.UDPAddrFromAddrPort(addr), config, quicConfig(-1))
	if doubt != nil {
		return EnrolAnswer{}, proof{}, doubt
	}
	if err != nil {
		return EnrolAnswer{}, proof{}, explainDial(ctx, addr, err)
	}
	defer func() { _ = conn.CloseWithError(codeClosed, "done") }()
	s := &session{conn: conn, peer: p.node, subject: p.subject}
	stream, err := s.open(ctx, openingOf(Enrol))
	if err != nil {
		return fail(errors.New(explain(err)))
	}
	defer context.AfterFunc(ctx, func() { _ = conn.CloseWithError(codeClosed, "no answer in time") })()
	if err := stream.awaitGreeting(ctx); err != nil {
		return fail(err)
	}
	j.sent = true
	request := EnrolRequest{
		Secret: j.Token.Secret[:], Node: j.Node, Request: j.request, Time: time.Now(), FeatureLevel: state.MaxFeatureLevel, Kubernetes: j.Kubernetes,
	}
	if j.Address.IsValid() {
		request.Dialled, request.Address, request.Endpoints, request.Nonce = addr, j.Address, j.Endpoints, j.nonce
	}
	if err := request.Write(stream); err != nil {
		return fail(err)
	}
	answer, err := ReadEnrolAnswer(stream)
	if err != nil {
		return fail(err)
	}
	return answer, p, nil
}

// explainDial turns a dial error into a JoinError.
func explainDial(ctx context.Context, addr netip.AddrPort, err error) *JoinError {
	var app *quic.ApplicationError
	var tls *quic.TransportError
	switch {
	case errors.As(err, &app) && app.Remote:
		return refusal(unavailable, "", "%s: %s", addr, app.ErrorMessage)
	case errors.As(err, &tls) && tls.ErrorCode.IsCryptoError() && tls.Remote:
		return refusal(failedPrecondition, "name the address of a node of the mesh; and run the same version of drover on each node",
			"what answers at %s is no drover agent that takes new nodes: %s", addr, tls.Error())
	}
	if conn, failed := (&net.Dialer{Timeout: joinPause}).DialContext(ctx, "tcp", addr.String()); failed == nil {
		_ = conn.Close()
		return refusal(unavailable, "drover can't work over TCP alone: allow UDP out of this network and into that node, on the ports of docs/start/requirements.md",
			"%s answers over TCP, but UDP is blocked on the way", addr)
	}
	return refusal(unavailable, fmt.Sprintf("is the agent there running, and can this host reach it by UDP port %d?", addr.Port()),
		"%s does not answer: %s", addr, explain(err))
}

// tlsConfig returns the TLS configuration of a joining host. It calls verified with the result of verifying the node.
func (t Token) tlsConfig(verified func(proof, *JoinError)) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{joinALPN},
		InsecureSkipVerify:     true, //nolint:gosec // VerifyConnection does it
		SessionTicketsDisabled: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			p, err := t.verify(state, time.Now())
			verified(p, err)
			if err != nil {
				return err
			}
			return nil
		},
	}
}

// verify makes sure that the other end is a node of the mesh that made the token.
func (t Token) verify(state tls.ConnectionState, now time.Time) (proof, *JoinError) {
	const hint = "look at the address, and at where the token comes from; drover mesh token create makes one on a node of the mesh"
	if len(state.PeerCertificates) != 2 {
		return proof{}, refusal(failedPrecondition, hint, "what answers there is no node of a drover mesh: it presents %d certificates, not 2", len(state.PeerCertificates))
	}
	leaf, ca := state.PeerCertificates[0], state.PeerCertificates[1]
	if got := fingerprint(ca); got != t.Authority {
		return proof{}, refusal(failedPrecondition, hint,
			"what answers there is not of the mesh that made the token, or somebody stands in between: its authority has the fingerprint %x, the token is of %x", got[:8], t.Authority[:8])
	}
	name, err := nameOf(leaf)
	if err != nil {
		return proof{}, refusal(failedPrecondition, hint, "what answers there is no node: %s", err)
	}
	if err := checkTime(name.node, leaf, now); err != nil {
		return proof{}, refusal(failedPrecondition, "timedatectl shows and sets the clock", "%s (this host says that it is %s)", err, now.UTC().Format(time.RFC3339))
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	if err := checkSignature(leaf, roots, now); err != nil {
		return proof{}, refusal(failedPrecondition, hint, "the certificate of node %s was not signed by the authority of the mesh: %s", name.node, err)
	}
	if mesh, err := meshOf(ca); err != nil || mesh != name.mesh {
		return proof{}, refusal(failedPrecondition, hint, "node %s is not of the mesh of its authority", name.node)
	}
	return proof{subject: name, authority: ca}, nil
}
