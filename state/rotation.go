package state

import (
	"maps"
	"slices"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A KeyPurpose names one of the keys that the nodes of a mesh share.
type KeyPurpose string

// The shared keys.
const (
	KeyCA      KeyPurpose = "ca"
	KeySecrets KeyPurpose = "secrets"
	KeyGossip  KeyPurpose = "gossip"
)

// KeyPurposes returns all purposes.
func KeyPurposes() []KeyPurpose { return []KeyPurpose{KeyCA, KeySecrets, KeyGossip} }

// A RotationPhase says what nodes do with the old and the new key.
type RotationPhase string

// The phases of a rotation, in order.
const (
	RotationDistribute RotationPhase = "distribute" // accept both keys, use the old one
	RotationSwitch     RotationPhase = "switch"     // accept both keys, use the new one
	RotationRetire     RotationPhase = "retire"     // drop the old key
	RotationIdle       RotationPhase = ""
)

// A Rotation is the latest replacement of a key. It is zero for a key that was never rotated. The state has only digests of keys.
type Rotation struct {
	// Step grows with each change of phase.
	Step  uint64        `json:"step,omitempty"`
	Phase RotationPhase `json:"phase,omitempty"`
	Old   Digest        `json:"old,omitempty"`
	New   Digest        `json:"new,omitempty"`
	// Done lists the nodes that have carried out this step. It must not be modified.
	Done []string `json:"done,omitempty"`
	// Due means that another rotation has to begin.
	Due bool `json:"due,omitempty"`
}

// Busy reports whether a rotation is due or running.
func (r Rotation) Busy() bool { return r.Due || r.Phase != RotationIdle }

// InUse returns the key that signs or encrypts, or "" for the one that the mesh was created with.
func (r Rotation) InUse() Digest {
	if r.Phase == RotationDistribute {
		return r.Old
	}
	return r.New
}

// keyRecords is what the state knows of keys. Views share the maps, so each change copies one.
type keyRecords struct {
	Rotations map[KeyPurpose]Rotation `json:"rotations,omitempty"`
	// Nodes has the public keys of the nodes without an enrolment.
	Nodes map[string]Digest `json:"nodes,omitempty"`
}

func copyWith[K comparable, V any](old map[K]V, key K, value V) map[K]V {
	changed := make(map[K]V, len(old)+1)
	maps.Copy(changed, old)
	changed[key] = value
	return changed
}

// Rotation returns the latest rotation of a key.
func (v View) Rotation(p KeyPurpose) Rotation { return v.t.keys.Rotations[p] }

// AcceptedKeys returns the keys that nodes need for a purpose, or none if it was never rotated. The previous key for Secrets stays
// until the next rotation, because a Secret that was encrypted just before the switch may be committed after it.
func (v View) AcceptedKeys(p KeyPurpose) []Digest {
	switch r := v.Rotation(p); {
	case r.Step == 0:
		return nil
	case r.Phase == RotationDistribute:
		return []Digest{r.Old, r.New}
	case r.Phase == RotationSwitch, p == KeySecrets:
		return []Digest{r.New, r.Old}
	default:
		return []Digest{r.New}
	}
}

// NodeKey returns the digest of a node's public key, or "". Unlike a certificate, it can't be forged with a stolen CA key.
func (v View) NodeKey(node string) Digest {
	if e, ok := v.Enrolment(node); ok && e.Removed {
		return ""
	} else if e.Key != "" {
		return e.Key
	}
	return v.t.keys.Nodes[node]
}

// HoldsKeys reports whether a node may have the CA key and the key for Secrets.
func (v View) HoldsKeys(node string) bool {
	n, _ := v.Node(node)
	return n.Enrols && (n.Server || !v.Strict())
}

func (m *Machine) putRotation(p KeyPurpose, r Rotation) {
	m.t.keys.Rotations = copyWith(m.t.keys.Rotations, p, r)
}

func (m *Machine) rotateSoon(p KeyPurpose) {
	r := m.View().Rotation(p)
	r.Due = true
	m.putRotation(p, r)
}

// rotateWithout replaces the gossip key of a node that is being removed, and repeats the rotations whose new key it may have.
func (m *Machine) rotateWithout(node string) {
	if m.t.level < LevelTrust {
		return
	}
	m.t.keys.Nodes = maps.Clone(m.t.keys.Nodes)
	delete(m.t.keys.Nodes, node)
	for _, p := range KeyPurposes() {
		if v := m.View(); p == KeyGossip || v.HoldsKeys(node) && v.Rotation(p).Busy() {
			m.rotateSoon(p)
		}
	}
}

// RotateKey asks the servers to replace a key. It does nothing while that key is being replaced.
type RotateKey struct {
	Purpose KeyPurpose `json:"purpose"`
}

// Kind implements [Command].
func (RotateKey) Kind() Kind { return KindRotateKey }

func (RotateKey) requires() (FeatureLevel, string) { return LevelTrust, "rotating keys" }

func (c RotateKey) apply(m *Machine) Result {
	v := m.View()
	if !slices.Contains(KeyPurposes(), c.Purpose) {
		return refused("there is no key %.40q: want ca, secrets or gossip", string(c.Purpose))
	}
	if c.Purpose != KeyGossip && !slices.ContainsFunc(v.Nodes(), func(n Node) bool { return v.HoldsKeys(n.Name) }) {
		return refused("no server has the CA key").withHint("copy ca.key into the identity directory of each server (mode 600), and restart its agent")
	}
	if !v.Rotation(c.Purpose).Busy() {
		m.rotateSoon(c.Purpose)
	}
	if c.Purpose == KeyCA && v.Rotation(KeySecrets).Step == 0 { // the first key for Secrets derives from the CA key
		m.rotateSoon(KeySecrets)
	}
	return Result{OK: true}
}

// AdvanceRotation moves a rotation on from Step. With New it begins one, or starts it over.
//
// Retiring a CA revokes all tokens and users, which know only that CA, and replaces the keys that its certificates gave access to.
type AdvanceRotation struct {
	Purpose KeyPurpose `json:"purpose"`
	Step    uint64     `json:"step"`
	Old     Digest     `json:"old,omitempty"`
	New     Digest     `json:"new,omitempty"`
}

// Kind implements [Command].
func (AdvanceRotation) Kind() Kind { return KindAdvanceRotation }

func (AdvanceRotation) requires() (FeatureLevel, string) { return LevelTrust, "rotating keys" }

func (c AdvanceRotation) apply(m *Machine) Result {
	r := m.View().Rotation(c.Purpose)
	switch {
	case !r.Busy() || r.Step != c.Step:
		return refused("the rotation is not at step %d", c.Step)
	case r.Phase == RotationIdle, c.New != "":
		if c.Old.Validate() != nil || c.New.Validate() != nil {
			return refused("a rotation begins with the digests of the key in use and of a new one")
		}
		r.Phase, r.Old, r.New, r.Due = RotationDistribute, c.Old, c.New, false
	case r.Phase == RotationDistribute:
		r.Phase = RotationSwitch
	case r.Phase == RotationSwitch:
		r.Phase = RotationRetire
	default:
		r.Phase = RotationIdle
		if c.Purpose == KeyCA {
			m.revokeMadeBy(func(Maker) bool { return true }, "the CA was rotated")
			m.revokeUsers(func(User) bool { return true }, "the CA was rotated")
			m.rotateSoon(KeySecrets)
			m.rotateSoon(KeyGossip)
		}
	}
	r.Step, r.Done = r.Step+1, nil
	m.putRotation(c.Purpose, r)
	return Result{OK: true}
}

// ReportKeys records that a node has carried out a step of a rotation, or what its public key is. The first key stays.
type ReportKeys struct {
	Node    string     `json:"node"`
	Key     Digest     `json:"key,omitempty"`
	Purpose KeyPurpose `json:"purpose,omitempty"`
	Step    uint64     `json:"step,omitempty"`
}

// Kind implements [Command].
func (ReportKeys) Kind() Kind { return KindReportKeys }

func (ReportKeys) requires() (FeatureLevel, string) { return LevelTrust, "rotating keys" }

func (c ReportKeys) apply(m *Machine) Result {
	if !table.Has(m.t.nodes, c.Node) {
		return refused("%s", unknownNode(c.Node))
	}
	if m.View().NodeKey(c.Node) == "" && c.Key.Validate() == nil {
		m.t.keys.Nodes = copyWith(m.t.keys.Nodes, c.Node, c.Key)
	}
	if r := m.View().Rotation(c.Purpose); r.Phase != RotationIdle && r.Step == c.Step && !slices.Contains(r.Done, c.Node) {
		r.Done = append(slices.Clone(r.Done), c.Node)
		m.putRotation(c.Purpose, r)
	}
	return Result{OK: true}
}
