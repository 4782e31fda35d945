package state

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// snapshotVersion is the version of the snapshot format. A reader refuses any other.
const snapshotVersion = 1

// snapshot is the stored form of the state. It is sorted, so equal states have equal bytes.
type snapshot struct {
	Version      int           `json:"version"`
	Index        uint64        `json:"index"`
	PodCIDR      netip.Prefix  `json:"podCIDR"`
	PodCIDR6     netip.Prefix  `json:"podCIDR6,omitzero"`
	Backend      Backend       `json:"backend,omitempty"`
	MeshID       string        `json:"meshID,omitempty"`
	FeatureLevel FeatureLevel  `json:"featureLevel,omitempty"`
	Reign        Reign         `json:"reign,omitzero"`
	LongestLease time.Duration `json:"longestLease,omitempty"`
	Nodes        []Node        `json:"nodes"`
	Pods         []Pod         `json:"pods"`
	Migrations   []Migration   `json:"migrations"`
	Volumes      []Volume      `json:"volumes"`
	Tokens       []Token       `json:"tokens"`
	Users        []User        `json:"users,omitempty"`
	Enrolments   []Enrolment   `json:"enrolments"`
	Finished     []string      `json:"finished"`
	Outcomes     []outcome     `json:"outcomes"`

	Groups []Group `json:"groups,omitempty"`

	Rebalanced []RebalancedMove      `json:"rebalanced,omitempty"`
	Permits    []Permit              `json:"permits,omitempty"`
	Objects    []Object              `json:"objects,omitempty"`
	Held       map[string]netip.Addr `json:"heldAddresses,omitempty"`
	Freed      []netip.Addr          `json:"freedAddresses,omitempty"`

	ColdMoves []ColdMove `json:"coldMoves,omitempty"`
	Copies    []Copy     `json:"copies,omitempty"`
	Builds    []Build    `json:"builds,omitempty"`

	Keys keyRecords `json:"keys,omitzero"`

	Network  Network                   `json:"network,omitzero"`
	Services map[string]ServiceAddress `json:"services,omitempty"`
	Ready    []string                  `json:"readyPods,omitempty"`

	Strict bool `json:"strict,omitempty"`
}

// Snapshot writes the whole state, see [Machine.Restore].
func (m *Machine) Snapshot(w io.Writer) error { return m.View().Snapshot(w) }

// Snapshot writes the view's whole state, for [Machine.Restore]. Equal states have equal bytes.
func (v View) Snapshot(w io.Writer) error {
	b := bufio.NewWriter(w)
	e := json.NewEncoder(b)
	e.SetEscapeHTML(false)
	err := e.Encode(snapshot{
		Version: snapshotVersion, Index: v.t.index, PodCIDR: v.t.podCIDR, PodCIDR6: v.t.podCIDR6, Backend: v.t.backend, MeshID: v.t.meshID,
		FeatureLevel: v.t.level, Reign: v.t.reign, LongestLease: v.t.longestLease,
		Nodes: v.Nodes(), Pods: v.Pods(), Migrations: v.Migrations(),
		Volumes: v.Volumes(), ColdMoves: v.ColdMoves(), Tokens: v.Tokens(), Users: v.Users(), Enrolments: v.Enrolments(),
		Finished: v.t.finished, Outcomes: v.t.outcomes, Keys: v.t.keys, Groups: v.t.groups, Permits: table.Values(v.t.permits),
		Objects: v.Objects(""), Held: maps.Collect(table.All(v.t.held)), Freed: table.Values(v.t.freed),
		Network: v.t.network, Services: maps.Collect(table.All(v.t.services)), Ready: table.Values(v.t.ready),
		Strict: v.t.strict, Rebalanced: v.t.rebalanced, Copies: v.Copies(), Builds: table.Values(v.t.builds),
	})
	if err == nil {
		err = b.Flush()
	}
	if err != nil {
		return fmt.Errorf("writing a snapshot of the state: %w", err)
	}
	return nil
}

// Restore replaces the whole state with a snapshot. After an error, the state is unchanged.
func (m *Machine) Restore(r io.Reader) error {
	var s snapshot
	d := json.NewDecoder(r)
	d.DisallowUnknownFields()
	if err := d.Decode(&s); err != nil {
		return fmt.Errorf("reading a snapshot of the state: %w", err)
	}
	if s.Version != snapshotVersion {
		return fmt.Errorf("reading a snapshot of the state: it has version %d, this agent knows %d", s.Version, snapshotVersion)
	}
	if _, err := d.Token(); err != io.EOF {
		return errors.New("reading a snapshot of the state: something follows it")
	}
	if err := s.FeatureLevel.checkKnown(); err != nil {
		return fmt.Errorf("reading a snapshot of the state: %w: upgrade drover on this node", err)
	}
	fresh := New()
	fresh.t.level, fresh.t.network, fresh.t.strict = s.FeatureLevel, s.Network, s.Strict
	fresh.t.index, fresh.t.meshID, fresh.t.podCIDR, fresh.t.finished = s.Index, s.MeshID, s.PodCIDR, s.Finished
	fresh.t.podCIDR6, fresh.t.backend, fresh.t.reign, fresh.t.longestLease = s.PodCIDR6, s.Backend, s.Reign, s.LongestLease
	fresh.t.keys, fresh.t.groups, fresh.t.rebalanced = s.Keys, s.Groups, s.Rebalanced
	for _, n := range s.Nodes {
		fresh.putNode(n)
	}
	for _, g := range s.Migrations {
		fresh.putMigration(g)
	}
	for _, p := range s.Pods {
		fresh.putPod(p)
	}
	for _, p := range s.Permits {
		table.Put(&fresh.t.permits, p.key(), p)
	}
	for _, x := range s.Volumes {
		fresh.putVolume(x)
	}
	for _, g := range s.ColdMoves {
		table.Put(&fresh.t.coldMoves, g.ID, g)
	}
	for _, c := range s.Copies {
		fresh.putCopy(c)
	}
	for _, b := range s.Builds {
		fresh.putBuild(b)
	}
	for _, t := range s.Tokens {
		fresh.putToken(t)
	}
	for _, u := range s.Users {
		table.Put(&fresh.t.users, u.ID, u)
	}
	for _, e := range s.Enrolments {
		fresh.putEnrolment(e)
	}
	for _, o := range s.Objects {
		fresh.putObject(o)
		if a, ok := s.Services[o.Key().id()]; ok {
			fresh.putService(o.Key(), a)
		}
	}
	for _, uid := range s.Ready {
		fresh.setReady(uid, true)
	}
	for pod, addr := range s.Held {
		fresh.holdAddress(pod, addr)
	}
	for _, addr := range s.Freed {
		fresh.queueAddress(addr)
	}
	for _, o := range s.Outcomes {
		fresh.remember(o)
	}
	*m = *fresh
	return nil
}
