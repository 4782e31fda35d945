// Package flows moves the connection tracking entries of a pod with it, so that its connections keep their NAT, and a network
// policy knows them as established. See "Tracked connections" in agent/route/DESIGN.md.
package flows

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/conntrack"
	"github.com/drover-mesh/drover/agent/route"
)

// router is what a Carrier needs of the node's network.
type router interface {
	AnchorsError() error
	Orphans(uid string) (all []route.Orphan, leftBehind int, err error)
	Remnants(ctx context.Context, mesh cluster.State) ([]route.Remnant, error)
}

// Carrier moves tracked connections to and from one node. Its methods are for host pods; [Carrier.Kubelet] serves the others.
type Carrier struct {
	Node   string // this node's name in the mesh
	Router router
	State  cluster.State
	Table  conntrack.Table

	changing sync.Mutex // keeps the clean-up of one move from deleting what the next has loaded
}

// anchorWarnings describes the carried TCP connections that depend on another node than the one with the mark target.
func (t topology) anchorWarnings(carried []conntrack.Flow, target uint32) (warnings []string) {
	byAnchor := map[uint32][]conntrack.Flow{}
	for _, f := range carried {
		if f.Mark != 0 && f.Mark != target && f.State == conntrack.Established {
			byAnchor[f.Mark] = append(byAnchor[f.Mark], f)
		}
	}
	for _, anchor := range slices.Sorted(maps.Keys(byAnchor)) {
		sent := t.sent(byAnchor[anchor][0])
		warnings = append(warnings, fmt.Sprintf(
			"%d of the pod's TCP connections will keep passing through node %s, and break if that node is rebooted or removed; one is between port %d and %v",
			len(byAnchor[anchor]), t.anchors[anchor], sent.Src.Port(), sent.Dst))
	}
	return warnings
}

func tooMany(flows []conntrack.Flow) error {
	return fmt.Errorf("the pod has %d connections through Services or to the outside, and a move keeps at most %d", len(flows), maxFlows)
}

// save returns the image with the entries that the target needs. The source keeps its own, so a rollback has nothing to undo.
func (c *Carrier) save(t topology) ([]byte, error) {
	flows, err := c.Table.Of(t.addrs...)
	if err != nil {
		return nil, err
	}
	if flows, _ = t.carried(flows); len(flows) > maxFlows {
		return nil, tooMany(flows)
	}
	var image bytes.Buffer
	lines := json.NewEncoder(&image)
	for _, f := range flows {
		if err := lines.Encode(f); err != nil {
			return nil, err
		}
		if t.portable(f) {
			if err := c.Table.Put(mirror(f)); err != nil {
				return nil, err
			}
		}
	}
	return image.Bytes(), nil
}

// load adds the entries of an image. It is idempotent.
func (c *Carrier) load(t topology, image []byte) error {
	flows, err := t.parse(image)
	if err != nil {
		return err
	}
	c.changing.Lock()
	defer c.changing.Unlock()
	var plain []conntrack.Flow
	for _, f := range flows {
		switch {
		case f.Mark == t.self: // the pod is back where this connection's entry has stayed
		case f.Mark != 0:
			err = c.Table.Put(f)
		case t.portable(f):
			err = errors.Join(c.Table.Put(mirror(f)), c.Table.Put(f))
		default:
			plain = append(plain, f)
		}
		if err != nil {
			return err
		}
	}
	return c.putPlain(t, plain)
}

// putPlain adds flows without NAT. It keeps the entries that this node has for a peer, which may translate them.
func (c *Carrier) putPlain(t topology, flows []conntrack.Flow) error {
	if len(flows) == 0 {
		return nil
	}
	present, err := c.Table.Of(t.addrs...)
	known := map[conntrack.Tuple]bool{}
	for _, f := range present {
		if f.Protocol == unix.IPPROTO_UDP && !f.Passive {
			known[f.Reply] = true
		}
	}
	for _, f := range flows {
		if err == nil && !known[f.Reply] {
			err = c.Table.Put(f)
		}
	}
	return err
}

// forget removes the entries of a pod that does not run here. Those that its remnant or its peers use stay until they expire.
func (c *Carrier) forget(ctx context.Context, uid string, t topology) error {
	closing := sync.OnceValue(func() map[route.Connection]bool { return c.closing(ctx, uid) })
	c.changing.Lock()
	defer c.changing.Unlock()
	if _, _, err := c.Router.Orphans(uid); !errors.Is(err, route.ErrNoPod) { // a later move is bringing it here
		return err
	}
	flows, err := c.Table.Of(t.addrs...)
	errs := []error{err}
	for _, f := range flows {
		sent := t.sent(f)
		switch _, anchored := t.anchors[f.Mark]; {
		case f.Passive:
		case t.masqueraded(f):
			errs = append(errs, c.Table.Delete(mirror(f)))
		case !anchored && !t.portable(f):
		case closing()[route.Connection{Peer: sent.Dst, Port: sent.Src.Port()}]:
		case t.portable(f):
			// The backend may be here. A plain entry replaces the flow, its mirror, and any that a packet makes in between.
			plain := conntrack.Flow{Protocol: f.Protocol, Orig: f.Reply.Inverse(), Reply: f.Reply, State: f.State, Timeout: minTimeout}
			errs = append(errs, c.Table.Delete(f), c.Table.Put(plain))
		default:
			errs = append(errs, c.Table.Delete(f))
		}
	}
	for _, f := range flows { // last, because a mirror is needed for as long as its flow exists
		if f.Passive && !closing()[route.Connection{Peer: f.Reply.Src, Port: f.Orig.Src.Port()}] {
			f.Orig = f.Reply // the other tuple may be the plain entry's by now
			errs = append(errs, c.Table.Delete(f))
		}
	}
	return errors.Join(errs...)
}

// closing returns the connections that this node still finishes for a pod.
func (c *Carrier) closing(ctx context.Context, uid string) map[route.Connection]bool {
	all := map[route.Connection]bool{}
	remnants, _ := c.Router.Remnants(ctx, c.State) // a remnant that can't be read must not hold up the clean-up
	for _, r := range remnants {
		for _, o := range r.Orphans {
			all[o.Connection] = all[o.Connection] || r.UID == uid
		}
	}
	return all
}
