package nat

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/state"
)

const (
	maxRosterFile = 16 << 20
	// toldFor is how long a contact from outside the log counts. A node that still needs it repeats it sooner.
	toldFor = 10 * time.Minute
)

// A list is the nodes that this one has tunnels to, each as its [state.Node.Contact], sorted by name. It is also the saved form.
type list struct {
	NodeCIDR netip.Prefix `json:"nodeCIDR"`
	Nodes    []state.Node `json:"nodes"`
}

func (l list) find(name string) (state.Node, bool) {
	i := slices.IndexFunc(l.Nodes, func(n state.Node) bool { return n.Name == name })
	if i < 0 {
		return state.Node{}, false
	}
	return l.Nodes[i], true
}

// A roster knows the other nodes: from the committed state once that is current, from its file until then, and from what nodes have
// told it directly.
type roster struct {
	self  state.Node
	cidr  netip.Prefix // of the configuration
	path  string
	saved list
	told  map[string]told
}

type told struct {
	state.Node
	at       time.Time
	hearsay  bool
	replaces []state.Tunnel // the keys that were known before, if any
}

// overtakenBy reports whether the log has this contact, or other keys that the node has registered since.
func (t told) overtakenBy(committed state.Node) bool {
	if slices.Equal(committed.Tunnels, t.Tunnels) {
		return reflect.DeepEqual(committed, t.Node)
	}
	return len(committed.Tunnels) > 0 && len(t.replaces) > 0 && !slices.Equal(committed.Tunnels, t.replaces)
}

func (r *roster) load() error {
	data, err := bounded.ReadFile(r.path, maxRosterFile)
	if err == nil {
		err = json.Unmarshal(data, &r.saved)
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	r.saved = list{}
	return err
}

// list returns the nodes as of now. It is zero in a mesh without an address in the node CIDR.
func (r *roster) list(v state.View, current bool, now time.Time) list {
	nodes, cidr := map[string]state.Node{}, cmp.Or(v.Network().NodeCIDR, r.cidr)
	if current {
		for _, n := range v.Nodes() {
			if v.FeatureLevel() < state.LevelNAT { // a new mesh can't record them yet
				before, _ := r.saved.find(n.Name)
				n.Endpoints = before.Endpoints
			}
			nodes[n.Name] = n.Contact()
		}
	} else {
		cidr = cmp.Or(r.saved.NodeCIDR, r.cidr)
		for _, n := range r.saved.Nodes {
			nodes[n.Name] = n
		}
	}
	for name, t := range r.told {
		e, _ := v.Enrolment(name)
		if now.Sub(t.at) > toldFor || current && (e.Removed || v.FeatureLevel() >= state.LevelNAT && t.overtakenBy(nodes[name])) {
			delete(r.told, name)
		} else {
			nodes[name] = t.Node
		}
	}
	delete(nodes, r.self.Name)
	l := list{cidr, slices.SortedFunc(maps.Values(nodes), func(a, b state.Node) int { return cmp.Compare(a.Name, b.Name) })}
	inside := func(n state.Node) bool { return cidr.Contains(n.Addr.Addr()) }
	if !inside(r.self) && !slices.ContainsFunc(l.Nodes, inside) {
		return list{}
	}
	return l
}

func (r *roster) save(l list) error {
	if reflect.DeepEqual(l, r.saved) {
		return nil
	}
	data, err := json.Marshal(l)
	if err == nil {
		err = durable.WriteFile(r.path, data, 0o600)
	}
	if err != nil {
		return fmt.Errorf("saving the peers of the tunnels: %w", err)
	}
	r.saved = l
	return nil
}

// tell takes a contact from outside the log, unless it would draw another's traffic. known includes this node.
func (r *roster) tell(n state.Node, known []state.Node, v state.View, now time.Time) error {
	if reason := n.CheckContact(); reason != "" {
		return fmt.Errorf("node %s: %s", n.Name, reason)
	}
	addr := n.Addr.Addr()
	if !addr.Is4() || v.PodCIDR().Contains(addr) {
		return fmt.Errorf("node %s can't have the address %s", n.Name, addr)
	}
	holder := v.HolderOf(addr, n.Name)
	for _, other := range known {
		if other.Name != n.Name && other.Addr.Addr() == addr {
			holder = other.Name
		}
	}
	if holder != "" {
		return fmt.Errorf("%s is the address of node %s", addr, holder)
	}
	if err := n.CheckTunnelKeys(known); err != nil {
		return err
	}
	before, _ := list{Nodes: known}.find(n.Name)
	t := told{Node: n.Contact(), at: now, replaces: before.Tunnels}
	if earlier, ok := r.told[n.Name]; ok {
		t.replaces = earlier.replaces
	}
	r.told[n.Name] = t
	return nil
}

// overhear takes a contact that another node has passed on. That node may know less than this one, so what a node has said of
// itself in the same round of questions stands.
func (r *roster) overhear(n state.Node, known []state.Node, v state.View, now time.Time) {
	if t, ok := r.told[n.Name]; ok && !t.hearsay && now.Sub(t.at) < exchangeTimeout {
		return
	}
	if r.tell(n, known, v, now) == nil {
		t := r.told[n.Name]
		t.hearsay = true
		r.told[n.Name] = t
	}
}
