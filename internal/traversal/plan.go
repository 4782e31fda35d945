package traversal

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// A Plan tells a process who the members of the mesh are.
type Plan struct {
	Node      string     `json:"node"`
	Self      netip.Addr `json:"self"`      // its address in the mesh
	RelayPort uint16     `json:"relayPort"` // the same on all nodes
	// Ends has one entry for a Bind. A relay has two while keys are rotated.
	Ends []End `json:"ends"`
	// Inner are the networks that are routed into the tunnels, and so can't carry them.
	Inner []netip.Prefix `json:"inner,omitempty"`
	// Rate limits what a relay forwards, in bytes per second. Zero is unlimited.
	Rate int64 `json:"rate,omitempty"`
}

// An End is this node's WireGuard key of one generation, and the peers that have a key of the same.
type End struct {
	Private []byte `json:"private"`
	Peers   []Peer `json:"peers"`
}

// A Peer is another node.
type Peer struct {
	Node string     `json:"node"`
	Addr netip.Addr `json:"addr"` // in the mesh
	Key  []byte     `json:"key"`
	Port uint16     `json:"port"` // of WireGuard
	// Endpoints are where it may be reached, the likeliest first. A hidden node has none.
	Endpoints []netip.Addr `json:"endpoints,omitempty"`
	Hidden    bool         `json:"hidden,omitempty"`
	// Relay means that all hidden nodes register there.
	Relay bool `json:"relay,omitempty"`
}

// Status is what a process reports.
type Status struct {
	Paths []Path `json:"paths,omitempty"` // of a Bind
	// Relayed and Dropped count the bytes that a relay has forwarded, and those that were over its rate.
	Relayed uint64 `json:"relayed,omitempty"`
	Dropped uint64 `json:"dropped,omitempty"`
}

// A Reporter returns the status of this node's Bind or Relay. It is zero if the node has neither.
type Reporter func(context.Context) (Status, error)

// A Path is how a hidden node sends to a peer.
type Path struct {
	Node string `json:"node"`
	// Relay is the relaying node, and Reason says why one is needed. Without a relay, Direct is the peer's address.
	Relay  string         `json:"relay,omitempty"`
	Reason string         `json:"reason,omitempty"`
	Direct netip.AddrPort `json:"direct,omitzero"`
	// Down means that the peer answers on no path.
	Down bool          `json:"down,omitempty"`
	RTT  time.Duration `json:"rtt,omitempty"`
}

// The kinds of paths.
const (
	Direct  = "direct"
	Relayed = "relayed"
	Down    = "down"
)

// Kind returns Direct, Relayed or Down.
func (p Path) Kind() string {
	switch {
	case p.Down:
		return Down
	case p.Relay != "":
		return Relayed
	}
	return Direct
}

// A secret is what two ends share.
type secret struct {
	aead cipher.AEAD
	tag  [tagSize]byte
}

// newSecret derives a secret from both WireGuard keys. The label keeps it apart from WireGuard's own use of them.
func newSecret(private, public []byte) (s secret, err error) {
	own, err := ecdh.X25519().NewPrivateKey(private)
	if err != nil {
		return s, fmt.Errorf("this node's key: %w", err)
	}
	theirs, err := ecdh.X25519().NewPublicKey(public)
	if err != nil {
		return s, err
	}
	shared, err := own.ECDH(theirs)
	if err != nil {
		return s, err
	}
	const keySize = 32
	derived, err := hkdf.Key(sha256.New, shared, nil, "drover traversal 1", keySize+tagSize)
	if err != nil {
		return s, err
	}
	block, err := aes.NewCipher(derived[:keySize])
	if err != nil {
		return s, err
	}
	s.tag = [tagSize]byte(derived[keySize:])
	s.aead, err = cipher.NewGCMWithRandomNonce(block)
	return s, err
}

const (
	rememberedPings = 32
	// forgetPingsAfter lets a peer return whose clock, and with it its ids, went back in a reboot.
	forgetPingsAfter = 30 * time.Second
)

// seen recognises pings that somebody has recorded and sends again.
type seen struct {
	ids  []uint64
	last time.Time
}

func (s *seen) fresh(id uint64, now time.Time) bool {
	old := len(s.ids) == rememberedPings && id < slices.Min(s.ids) && now.Sub(s.last) < forgetPingsAfter
	if old || slices.Contains(s.ids, id) {
		return false
	}
	s.ids, s.last = append(s.ids[max(0, len(s.ids)+1-rememberedPings):], id), now
	return true
}
