package transport

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"time"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport/wire"
)

// Frame types of an Enrol stream, which carries one request and one response.
const (
	frameEnrolRequest wire.Type = 1
	frameEnrolAnswer  wire.Type = 2
)

const (
	maxEnrolRequest = 8 << 10
	maxEnrolAnswer  = 64 << 10
)

// EnrolRequest asks a node of the mesh for a certificate. A joining host sends it with a token to get its first certificate. A
// node sends it to renew its certificate.
type EnrolRequest struct {
	// Secret is the token's secret. It is empty for a renewal.
	Secret []byte `json:"secret,omitempty"`
	// Node is the node name to put in the certificate.
	Node string `json:"node"`
	// Request is a certificate request (PKCS #10, DER). Its signature proves that the sender has the key. Only the public key
	// is taken from it.
	Request []byte `json:"request"`
	// Time is the sender's clock.
	Time time.Time `json:"time"`
	// FeatureLevel is the highest level that a joining host supports. The first release doesn't send it, and ignores it.
	FeatureLevel state.FeatureLevel `json:"featureLevel,omitempty"`
	// Kubernetes is set if the joining host is a Kubernetes node, so that its cluster can be refused before a token is used.
	Kubernetes *state.KubernetesNode `json:"kubernetes,omitempty"`
	// Keys asks for shared keys instead of a certificate.
	Keys state.KeyPurpose `json:"keys,omitempty"`

	// Dialled is where a joining host has sent the request. Address and Endpoints are those of [JoinConfig]. Nonce is for
	// [EnrolRequest.DialBack], and is empty if the host does not listen. Older hosts send none of these.
	Dialled   netip.AddrPort `json:"dialled,omitzero"`
	Address   netip.AddrPort `json:"address,omitzero"`
	Endpoints []string       `json:"endpoints,omitempty"`
	Nonce     []byte         `json:"nonce,omitempty"`
}

// requestCertificate makes a certificate request for a key.
func requestCertificate(node string, key crypto.PrivateKey) ([]byte, error) {
	template := &x509.CertificateRequest{Subject: pkix.Name{CommonName: node}}
	der, err := x509.CreateCertificateRequest(rand.Reader, template, key)
	if err != nil {
		return nil, fmt.Errorf("making a certificate request: %w", err)
	}
	return der, nil
}

// Write sends the request.
func (r EnrolRequest) Write(w io.Writer) error { return wire.WriteMessage(w, frameEnrolRequest, r) }

// ReadEnrolRequest reads a request of at most 8 KiB. The sender need not be trusted.
func ReadEnrolRequest(r io.Reader) (EnrolRequest, error) {
	var request EnrolRequest
	m, err := wire.ReadMessage(r, maxEnrolRequest)
	if err == nil && m.Type != frameEnrolRequest {
		err = fmt.Errorf("frame of type %d where a request should be", m.Type)
	}
	if err == nil {
		err = m.Decode(&request)
	}
	if err != nil {
		return EnrolRequest{}, fmt.Errorf("reading a request for a certificate: %w", err)
	}
	return request, nil
}

// PublicKey returns the key that the request is for, after verifying that the sender has the private key.
func (r EnrolRequest) PublicKey() (ed25519.PublicKey, error) {
	request, err := x509.ParseCertificateRequest(r.Request)
	if err != nil {
		return nil, fmt.Errorf("the certificate request can't be read: %w", err)
	}
	if err := request.CheckSignature(); err != nil {
		return nil, fmt.Errorf("the certificate request isn't signed by its key: %w", err)
	}
	key, ok := request.PublicKey.(ed25519.PublicKey)
	if !ok {
		return nil, fmt.Errorf("the certificate request has a key of %v, not Ed25519", request.PublicKeyAlgorithm)
	}
	return key, nil
}

// Token returns the ID and the hash of the token whose secret is in the request.
func (r EnrolRequest) Token() (id string, hash state.Digest, err error) {
	if len(r.Secret) != tokenSecret {
		return "", "", fmt.Errorf("the secret of a token has %d bytes, not %d", tokenSecret, len(r.Secret))
	}
	t := Token{Secret: [tokenSecret]byte(r.Secret)}
	return t.ID(), t.Hash(), nil
}

// ClockTooFar returns a message for the user if the sender's clock is too far from now for a new certificate to be valid there.
// Otherwise it returns "".
func (r EnrolRequest) ClockTooFar(now time.Time) string {
	behind := now.Sub(r.Time).Round(time.Second)
	switch {
	case behind > clockSkew:
		return fmt.Sprintf("the clock of the joining host is %v behind: a certificate that is made now would not be valid there yet", behind)
	case -behind > clockSkew:
		return fmt.Sprintf("the clock of the joining host is %v ahead", -behind)
	}
	return ""
}

// KeyDigest returns the SHA-256 of a public key, in the form that the committed state stores.
func KeyDigest(key ed25519.PublicKey) (state.Digest, error) {
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		return "", err
	}
	return state.Digest(fmt.Sprintf("sha256:%x", sha256.Sum256(der))), nil
}

// EnrolAnswer is the response to an EnrolRequest: a certificate with its related data, a refusal, or other nodes to ask.
type EnrolAnswer struct {
	Refusal   *Refusal `json:"refusal,omitempty"`
	Elsewhere []Place  `json:"elsewhere,omitempty"`

	Certificate []byte `json:"certificate,omitempty"` // DER

	// Keys begins with the one that the sender uses. Current means that the sender reaches a majority of servers.
	Keys    []SharedKey `json:"keys,omitempty"`
	Current bool        `json:"current,omitempty"`

	// The remaining fields are sent only to joining hosts.
	Authority    []byte   `json:"authority,omitempty"`    // the authority's certificate, DER
	AuthorityKey []byte   `json:"authorityKey,omitempty"` // for servers: PKCS #8, DER
	GossipKey    []byte   `json:"gossipKey,omitempty"`
	Settings     Settings `json:"settings,omitzero"`
}

// A Refusal explains to the user why a node was not enrolled.
type Refusal struct {
	// Code is the error class as Connect and gRPC name it, such as "failed_precondition". A retry may succeed if it is
	// "unavailable".
	Code string `json:"code"`
	Why  string `json:"why"`
	Cure string `json:"cure,omitempty"`
}

// A Place is a node that can enrol others.
type Place struct {
	Node string         `json:"node"`
	Addr netip.AddrPort `json:"addr"`
}

// Settings are the configuration values that a joining node gets from the mesh.
type Settings struct {
	Server      bool             `json:"server,omitempty"` // the node joins as a server
	PodCIDR     netip.Prefix     `json:"podCIDR"`
	PodCIDR6    netip.Prefix     `json:"podCIDR6,omitzero"` // pods have no IPv6 without it
	Backend     state.Backend    `json:"backend,omitempty"` // "" is VXLAN
	OverlayVNI  uint32           `json:"overlayVNI"`
	OverlayPort uint16           `json:"overlayPort"`
	InnerPort   uint16           `json:"innerPort,omitempty"` // of VXLAN inside WireGuard; 0 is the default
	Gossip      []netip.AddrPort `json:"gossip"`              // addresses of nodes to join gossip through
	// Servers is set in a strict mesh, see [ServersFile].
	Servers []Server `json:"servers,omitempty"`

	// These are set in a mesh with nodes behind NAT, and named as in the configuration. Address is the node's, if it is in NodeCIDR.
	NodeCIDR      netip.Prefix `json:"nodeCIDR,omitzero"`
	Address       netip.Addr   `json:"address,omitzero"`
	Endpoints     []string     `json:"endpoints,omitempty"`
	JoinEndpoints []string     `json:"joinEndpoints,omitempty"`
}

// Write sends the answer.
func (a EnrolAnswer) Write(w io.Writer) error { return wire.WriteMessage(w, frameEnrolAnswer, a) }

// ReadEnrolAnswer reads an answer of 64 KiB at most.
func ReadEnrolAnswer(r io.Reader) (EnrolAnswer, error) {
	var a EnrolAnswer
	m, err := wire.ReadMessage(r, maxEnrolAnswer)
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	if err == nil && m.Type != frameEnrolAnswer {
		err = fmt.Errorf("frame of type %d where an answer should be", m.Type)
	}
	if err == nil {
		err = m.Decode(&a)
	}
	if err == nil && a.Refusal == nil && len(a.Elsewhere) == 0 && len(a.Certificate) == 0 && len(a.Keys) == 0 {
		err = errors.New("the answer says nothing")
	}
	if err != nil {
		return EnrolAnswer{}, fmt.Errorf("reading the answer to a request for a certificate: %w", err)
	}
	return a, nil
}
