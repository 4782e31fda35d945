package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

const (
	// MaxTokenUses is how many nodes one token may admit.
	MaxTokenUses = 1000
	// maxTokens is how many tokens the mesh keeps.
	maxTokens = 1000
	// expiredTokens is how long expired tokens are kept, so that a late host is told that its token has expired.
	expiredTokens = 7 * 24 * time.Hour
)

// A Token lets a limited number of hosts join the mesh for a limited time. The mesh stores only the hash of its secret.
type Token struct {
	ID string `json:"id"`
	// Hash is the SHA-256 of the secret.
	Hash Digest `json:"hash"`
	// Server means that the token admits servers. Otherwise it admits plain nodes.
	Server bool `json:"server,omitempty"`
	// Node is the only node name that the token admits, or "" for any.
	Node string `json:"node,omitempty"`
	// Uses is how many nodes the token admits in total. Used lists those that it has admitted, and must not be modified.
	Uses    int        `json:"uses"`
	Used    []TokenUse `json:"used,omitempty"`
	Created time.Time  `json:"created"`
	Expires time.Time  `json:"expires"`
	// Revoked is why the token was revoked, or "".
	Revoked string `json:"revoked,omitempty"`
	// Maker is zero for a token from before [LevelTrust].
	Maker Maker `json:"maker,omitzero"`
}

// A TokenUse is a node that a token has admitted.
type TokenUse struct {
	Node string    `json:"node"`
	Key  Digest    `json:"key"`
	At   time.Time `json:"at"`
}

// Left is how many nodes the token may still admit, if it is not expired or revoked.
func (t Token) Left() int { return t.Uses - len(t.Used) }

// usedBy reports whether the token has admitted this node with this key.
func (t Token) usedBy(node string, key Digest) bool {
	return slices.ContainsFunc(t.Used, func(u TokenUse) bool { return u.Node == node && u.Key == key })
}

// CreateToken creates a token. All times are the proposer's.
type CreateToken struct {
	ID      string    `json:"id"`
	Hash    Digest    `json:"hash"`
	Server  bool      `json:"server,omitempty"`
	Node    string    `json:"node,omitempty"`
	Uses    int       `json:"uses"`
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires"`
	Maker   Maker     `json:"maker,omitzero"`
}

// Kind implements [Command].
func (CreateToken) Kind() Kind { return KindCreateToken }

func (c CreateToken) requires() (FeatureLevel, string) {
	if c.Maker != (Maker{}) {
		return LevelTrust, "recording who made a token"
	}
	return LevelBase, ""
}

func (c CreateToken) apply(m *Machine) Result {
	if reason := c.refusal(m); reason != "" {
		return refused("%s", reason)
	}
	m.pruneTokens(c.Created)
	m.putToken(Token{
		ID: c.ID, Hash: c.Hash, Server: c.Server, Node: c.Node, Uses: c.Uses, Created: canonicalTime(c.Created), Expires: canonicalTime(c.Expires),
		Maker: c.Maker,
	})
	return Result{OK: true}
}

func (c CreateToken) refusal(m *Machine) string {
	if reason := c.Maker.gone(m.View(), c.Created); reason != "" {
		return reason
	}
	if reason := checkName("ID of the token", c.ID); reason != "" {
		return reason
	}
	if err := c.Hash.Validate(); err != nil {
		return "the hash of token " + c.ID + ": " + err.Error()
	}
	if c.Node != "" {
		if reason := checkName("name of the node", c.Node); reason != "" {
			return reason
		}
	}
	switch {
	case c.Uses < 1 || c.Uses > MaxTokenUses:
		return fmt.Sprintf("token %s would admit %d nodes: it may be 1 to %d", c.ID, c.Uses, MaxTokenUses)
	case c.Node != "" && c.Uses != 1:
		return fmt.Sprintf("token %s would admit %d nodes of the one name %s", c.ID, c.Uses, c.Node)
	case !encodable(c.Created) || !encodable(c.Expires):
		return "the times of token " + c.ID + " are not within the years 0 to 9999"
	case !c.Expires.After(c.Created):
		return fmt.Sprintf("token %s would expire before it is made", c.ID)
	}
	kept := 0
	for _, t := range table.All(m.t.tokens) {
		if t.ID == c.ID {
			return "there is a token " + c.ID + " already"
		}
		if !t.prunable(c.Created) {
			kept++
		}
	}
	if kept >= maxTokens {
		return fmt.Sprintf("the mesh has %d tokens already: wait until some expire", kept)
	}
	return ""
}

func (t Token) prunable(now time.Time) bool { return t.Expires.Add(expiredTokens).Before(now) }

// pruneTokens removes tokens that expired long ago, and revocations whose certificates have all expired.
func (m *Machine) pruneTokens(now time.Time) {
	for _, t := range table.All(m.t.tokens) {
		if t.prunable(now) {
			table.Remove(&m.t.tokens, t.ID)
		}
	}
	for _, e := range table.All(m.t.enrolments) {
		if e.prunable(now) {
			table.Remove(&m.t.enrolments, e.Node)
		}
	}
}

// UseToken admits a node if the token has a use left and the host is not too old for the mesh. The same node may repeat it with
// the same key, in case the answer was lost. That doesn't count as another use.
type UseToken struct {
	ID   string `json:"id"`
	Hash Digest `json:"hash"`
	Node string `json:"node"`
	// Key is the SHA-256 of the node's public key.
	Key Digest `json:"key"`
	// At is the time on the server that handles the join.
	At time.Time `json:"at"`
	// FeatureLevel is the highest level that the joining host supports. It must be 0 while the mesh is below [LevelUpgrades].
	FeatureLevel FeatureLevel `json:"featureLevel,omitempty"`
	// Tunnelled asks for an [Enrolment.Address].
	Tunnelled bool `json:"tunnelled,omitempty"`
}

// Kind implements [Command].
func (UseToken) Kind() Kind { return KindUseToken }

func (c UseToken) requires() (FeatureLevel, string) {
	if c.Tunnelled {
		return LevelNAT, behindNAT
	}
	if c.FeatureLevel != 0 {
		return LevelUpgrades, "checking the feature level of a joining host"
	}
	return LevelBase, ""
}

// newTokenHint is the fix for an unusable token.
const newTokenHint = "make a new token on a node of the mesh: drover mesh token create"

func (c UseToken) apply(m *Machine) Result {
	if reason := checkName("name of the node", c.Node); reason != "" {
		return refused("%s", reason)
	}
	if err := c.Key.Validate(); err != nil {
		return refused("the key of node %s: %v", c.Node, err)
	}
	if !encodable(c.At) {
		return refused("the time at which token %s is used is not within the years 0 to 9999", c.ID)
	}
	t, ok := table.Get(m.t.tokens, c.ID)
	if !ok || t.Hash != c.Hash {
		return refused("token %s is not known to this mesh", c.ID).withHint(newTokenHint)
	}
	if t.Revoked != "" {
		return refused("token %s was revoked: %s", c.ID, t.Revoked).withHint(newTokenHint)
	}
	if reason := t.Maker.gone(m.View(), c.At); reason != "" {
		return refused("token %s has ended: %s", c.ID, reason).withHint(newTokenHint)
	}
	if m.View().Rotation(KeyCA).Busy() {
		return refused("the mesh is rotating its CA").withHint("wait for drover mesh rotate-ca, then join with a new token")
	}
	if r := m.View().admitLevel(c.Node, c.FeatureLevel); !r.OK {
		return r.withHint("join again after the upgrade, with the same token")
	}
	e, enrolled := table.Get(m.t.enrolments, c.Node)
	if enrolled && !e.Removed && e.Key == c.Key && t.usedBy(c.Node, c.Key) {
		return c.enrol(m, e)
	}
	if reason := c.checkUsable(t); reason != "" {
		return refused("%s", reason).withHint(newTokenHint)
	}
	if t.Node != "" && t.Node != c.Node {
		return refused("token %s admits only a node of the name %s, not %s", c.ID, t.Node, c.Node).
			withHint("join with --node " + t.Node)
	}
	if table.Has(m.t.nodes, c.Node) || enrolled && !e.Removed {
		return refused("the mesh has a node %s already", c.Node).
			withHint("choose another name with --node; or, if that host is gone for good: drover node rm " + c.Node)
	}
	r := c.enrol(m, Enrolment{Node: c.Node, Generation: e.Generation + 1, Key: c.Key, Server: t.Server, Token: t.ID, Cluster: m.invitingCluster(t)})
	if r.OK {
		t.Used = append(slices.Clone(t.Used), TokenUse{Node: c.Node, Key: c.Key, At: canonicalTime(c.At)})
		m.putToken(t)
	}
	return r
}

func (c UseToken) enrol(m *Machine, e Enrolment) Result {
	if c.Tunnelled {
		if r := m.giveAddress(&e); !r.OK {
			return r
		}
	}
	m.putEnrolment(e)
	return m.enrolled(c.Node)
}

// invitingCluster returns the only cluster that a token admits nodes to, or "". A stolen node could otherwise join again with any
// labels. A cluster that has a server is not confined, because each of its nodes can run a pod there.
func (m *Machine) invitingCluster(t Token) string {
	maker := table.At(m.t.nodes, t.Maker.Node).Kubernetes
	if !m.t.strict || maker == nil {
		return ""
	}
	for _, n := range table.All(m.t.nodes) {
		if n.Server && n.Kubernetes != nil && n.Kubernetes.Cluster == maker.Cluster {
			return ""
		}
	}
	return maker.Cluster
}

// checkUsable returns why the token admits no more nodes, or "".
func (c UseToken) checkUsable(t Token) string {
	switch {
	case !c.At.Before(t.Expires):
		return fmt.Sprintf("token %s expired at %s", t.ID, t.Expires.Format(time.RFC3339))
	case t.Left() < 1 && t.Uses == 1:
		return fmt.Sprintf("token %s is used up: node %s joined with it", t.ID, t.Used[0].Node)
	case t.Left() < 1:
		return fmt.Sprintf("token %s is used up: %d nodes joined with it", t.ID, len(t.Used))
	}
	return ""
}

// RevokeToken invalidates a token before it expires. Nodes that joined with it stay. It is idempotent.
type RevokeToken struct {
	ID     string `json:"id"`
	Reason string `json:"reason"`
}

// Kind implements [Command].
func (RevokeToken) Kind() Kind { return KindRevokeToken }

func (c RevokeToken) apply(m *Machine) Result {
	t, ok := table.Get(m.t.tokens, c.ID)
	if !ok {
		return refused("there is no token %s", c.ID)
	}
	m.revoke(t, c.Reason)
	return Result{OK: true}
}

func (m *Machine) revoke(t Token, reason string) {
	if t.Revoked == "" {
		t.Revoked = clip(reason, maxReason)
		if t.Revoked == "" {
			t.Revoked = "by an operator"
		}
		m.putToken(t)
	}
}
