package clusternet

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/conntrack"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/kube"
)

// router is what Connections needs of the node's network.
type router interface {
	Orphans(uid string) (all []route.Orphan, leftBehind int, err error)
	Remnants(ctx context.Context, mesh cluster.State) ([]route.Remnant, error)
}

// Connections moves a pod's tracked connections with it. It is a hook of a move, and [Connections.Image] is the attachment.
type Connections struct {
	Node   string // this node's name in the mesh
	Router router
	State  cluster.State
	Table  conntrack.Table

	changing sync.Mutex // keeps the clean-up of one move from deleting what the next has loaded
}

func (c *Connections) topology(m kube.Move) topology {
	return topologyOf(c.State.View(), c.Node, m.Addr)
}

// carried returns the entries that the pod's next node needs.
func (c *Connections) carried(t topology) (all []conntrack.Flow, err error) {
	flows, err := c.Table.Of(t.pod)
	for _, f := range flows {
		if f, needed := t.carry(f); needed {
			all = append(all, f)
		}
	}
	return all, err
}

// Check warns of the connections that will depend on another node than the target.
func (c *Connections) Check(_ context.Context, m kube.Move, end migrate.Role) (found kube.Findings, err error) {
	t := c.topology(m)
	flows, err := c.carried(t)
	if err != nil || end != migrate.AsSource {
		return found, err
	}
	if len(flows) > maxFlows {
		found.Refuse(tooMany(flows).Error(), "move it when it has fewer")
	}
	byAnchor := map[uint32][]conntrack.Flow{}
	for _, f := range flows {
		if f.Mark != 0 && f.State == conntrack.Established {
			byAnchor[f.Mark] = append(byAnchor[f.Mark], f)
		}
	}
	for _, n := range c.State.View().Nodes() {
		if k := n.Kubernetes; k != nil && m.Target == (kube.Place{Cluster: k.Cluster, Node: k.Name}) {
			delete(byAnchor, anchorOf(n))
		}
	}
	for _, anchor := range slices.Sorted(maps.Keys(byAnchor)) {
		sent := t.sent(byAnchor[anchor][0])
		found.Warnings = append(found.Warnings, fmt.Sprintf(
			"%d of the pod's TCP connections will keep passing through node %s, and break if that node is rebooted or removed; one is between port %d and %v",
			len(byAnchor[anchor]), t.anchors[anchor], sent.Src.Port(), sent.Dst))
	}
	return found, nil
}

func tooMany(flows []conntrack.Flow) error {
	return fmt.Errorf("the pod has %d connections through Services or to the outside, and a move keeps at most %d", len(flows), maxFlows)
}

// Begin does nothing: the connections are known only once the pod is frozen.
func (c *Connections) Begin(context.Context, kube.Move, migrate.Role) error { return nil }

// Finish removes the pod's own entries from the end at which it does not run. Those that its remnant uses stay until they expire.
func (c *Connections) Finish(ctx context.Context, m kube.Move, end migrate.Role, moved bool) error {
	if (end == migrate.AsSource) != moved {
		return nil
	}
	closing := map[route.Connection]bool{}
	remnants, _ := c.Router.Remnants(ctx, c.State) // a remnant that can't be read must not hold up the clean-up
	for _, r := range remnants {
		for _, o := range r.Orphans {
			closing[o.Connection] = closing[o.Connection] || r.UID == m.UID
		}
	}
	c.changing.Lock()
	defer c.changing.Unlock()
	if _, _, err := c.Router.Orphans(m.UID); !errors.Is(err, route.ErrNoPod) { // a later move is bringing it here
		return err
	}
	t := c.topology(m)
	flows, err := c.Table.Of(m.Addr)
	errs := []error{err}
	for _, f := range flows {
		sent := t.sent(f)
		switch _, anchored := t.anchors[f.Mark]; {
		case closing[route.Connection{Peer: sent.Dst, Port: sent.Src.Port()}]:
		case t.portable(f):
			// The backend may be here. A plain entry replaces the flow, its mirror, and any that a packet makes in between.
			plain := conntrack.Flow{Protocol: f.Protocol, Orig: f.Reply.Inverse(), Reply: f.Reply, State: f.State, Timeout: minTimeout}
			errs = append(errs, c.Table.Delete(f), c.Table.Put(plain))
		case anchored:
			errs = append(errs, c.Table.Delete(f))
		}
	}
	for _, f := range flows { // last, because a mirror is needed for as long as its flow exists
		if f.Passive && !closing[route.Connection{Peer: f.Reply.Src, Port: f.Orig.Src.Port()}] {
			errs = append(errs, c.Table.Delete(f))
		}
	}
	return errors.Join(errs...)
}

// Image is the attachment that carries a pod's tracked connections.
type Image struct{ c *Connections }

// Image returns the attachment.
func (c *Connections) Image() Image { return Image{c} }

// Name names the image.
func (Image) Name() string { return "conntrack.json" }

// Save returns the entries that the target needs. The source keeps its own, so a rollback has nothing to undo.
func (i Image) Save(_ context.Context, m kube.Move) ([]byte, error) {
	t := i.c.topology(m)
	flows, err := i.c.carried(t)
	if err != nil {
		return nil, err
	}
	if len(flows) > maxFlows {
		return nil, tooMany(flows)
	}
	var image bytes.Buffer
	lines := json.NewEncoder(&image)
	for _, f := range flows {
		if err := lines.Encode(f); err != nil {
			return nil, err
		}
		if t.portable(f) {
			if err := i.c.Table.Put(mirror(f)); err != nil {
				return nil, err
			}
		}
	}
	return image.Bytes(), nil
}

// Load adds the entries that Save has returned on the source.
func (i Image) Load(_ context.Context, m kube.Move, data []byte) error {
	t := i.c.topology(m)
	flows, err := t.parse(data)
	if err != nil {
		return err
	}
	i.c.changing.Lock()
	defer i.c.changing.Unlock()
	for _, f := range flows {
		switch {
		case f.Mark == t.self: // the pod is back where this connection's entry has stayed
		case f.Mark != 0:
			err = i.c.Table.Put(f)
		default:
			err = errors.Join(i.c.Table.Put(mirror(f)), i.c.Table.Put(f))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Finish does nothing: the mirrors are needed until the source has cleaned up, and expire.
func (Image) Finish(context.Context, kube.Move) error { return nil }
