package flows

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/network/follow"
	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// A pod uses its ports again. This file removes the entries that a move has left, before they catch a new connection.

// Cleaner returns the loop that removes the entries of pods that have left, as soon as their connections have finished.
func (c *Carrier) Cleaner(log *slog.Logger) *follow.Loop[map[string]topology] {
	plan := func(v state.View) map[string]topology {
		left := map[string]topology{}
		for uid, t := range c.leaving.Range {
			switch p, inMesh := v.PodByUID(uid.(string)); {
			case !inMesh && !t.(topology).host: // a rolled-back Kubernetes pod still uses these entries in its cluster's network
				c.leaving.Delete(uid)
			case p.Node != c.Node:
				left[uid.(string)] = t.(topology)
			}
		}
		return left
	}
	clean := func(ctx context.Context, left map[string]topology) (err error) {
		for uid, t := range left {
			err = errors.Join(err, c.forgetFinished(ctx, uid, t), c.forget(ctx, uid, t))
		}
		return err
	}
	return &follow.Loop[map[string]topology]{Name: "tracked connections", State: c.State, Plan: plan, Apply: clean, Every: time.Second, Log: log}
}

// forgetFinished removes the NAT of a frozen copy's finished connections. The pod's new node does not know their ports.
func (c *Carrier) forgetFinished(ctx context.Context, uid string, t topology) error {
	closing := c.closing(ctx, uid) // of earlier moves
	return c.eachWithoutSocket(uid, t, func(f conntrack.Flow) error {
		if f.State < conntrack.TimeWait || !t.portable(f) || closing[t.connection(f)] {
			return nil
		}
		return c.Table.Delete(f)
	})
}

// closeAnchored lets a SYN replace the anchored entries of the connections that a pod has closed around its move here. They have
// missed a part of the close, and would send a new connection to the anchor, which drops it.
func (c *Carrier) closeAnchored(uid string, t topology) error {
	return c.eachWithoutSocket(uid, t, func(f conntrack.Flow) error {
		if _, anchored := t.anchors[f.Mark]; !anchored || f.State >= conntrack.TimeWait || !t.isPod(f.Orig.Src) {
			return nil
		}
		f.State, f.Timeout = conntrack.TimeWait, minTimeout
		return c.Table.Update(f)
	})
}

// changeMirrors removes the stray entries of an address, and changes the mirrors of its connections that pass this node twice.
func (c *Carrier) changeMirrors(t topology, addr netip.Addr, passesTwice func(conntrack.Flow) bool, change func(conntrack.Table, conntrack.Flow) error) error {
	c.changing.Lock()
	defer c.changing.Unlock()
	flows, err := c.Table.Of(addr)
	if err == nil {
		err = c.forgetStrays(t, flows)
	}
	for _, f := range flows {
		if err == nil && passesTwice(f) {
			err = change(c.Table, mirror(f))
		}
	}
	return unlessUnsupported(err)
}

// forgetStrays removes the entries that passing segments have made in the middle of a connection, and that the pod never answered
// from here. One that a Service's translated reply has made would let the next connection from that port skip the NAT. If the
// connection still exists, its next segment makes a new entry.
func (c *Carrier) forgetStrays(t topology, flows []conntrack.Flow) error {
	return each(flows, func(f conntrack.Flow) error {
		if !f.Unanswered || f.State < conntrack.Established || f.NAT() || f.Mark != 0 || !t.isPod(f.Orig.Dst) {
			return nil
		}
		return c.Table.Delete(f)
	})
}

// eachWithoutSocket calls do for the TCP entries for which a pod has no socket. It does nothing if the pod's network is not here.
func (c *Carrier) eachWithoutSocket(uid string, t topology, do func(conntrack.Flow) error) error {
	flows, err := c.Table.Of(t.addrs...)
	if err != nil {
		return err
	}
	sockets, err := c.Router.Connections(uid) // second, so that it includes the socket of every listed entry
	if errors.Is(err, route.ErrNoPod) {
		return nil
	}
	for _, f := range flows {
		if _, open := sockets[t.connection(f)]; err == nil && !open && f.Protocol == unix.IPPROTO_TCP {
			err = do(f)
		}
	}
	return err
}

// forget removes the entries of a pod that does not run here. Those that its peers use stay until they expire, and those of its
// remnant are left to the Cleaner.
func (c *Carrier) forget(ctx context.Context, uid string, t topology) error {
	closing := sync.OnceValue(func() map[route.Connection]bool { return c.closing(ctx, uid) })
	c.changing.Lock()
	defer c.changing.Unlock()
	if _, err := c.Router.Connections(uid); !errors.Is(err, route.ErrNoPod) { // its frozen copy is here, or a later move is bringing it
		return err
	}
	flows, err := c.Table.Of(t.addrs...)
	if err != nil {
		return err
	}
	c.leaving.Delete(uid)
	var errs []error
	for _, f := range flows {
		switch _, anchored := t.anchors[f.Mark]; {
		case f.Passive:
		case t.anchoredHere(f), t.returns(f):
			errs = append(errs, c.Table.Delete(mirror(f)))
		case !anchored && !t.portable(f):
		case closing()[t.connection(f)]:
			c.leaving.Store(uid, t)
		case t.portable(f) && f.State < conntrack.TimeWait:
			// The backend may be here. A plain entry replaces the flow, its mirror, and any that a packet makes in between.
			plain := conntrack.Flow{Protocol: f.Protocol, Orig: f.Reply.Inverse(), Reply: f.Reply, State: f.State, Timeout: minTimeout}
			errs = append(errs, c.Table.Delete(f), c.Table.Put(plain))
		default:
			errs = append(errs, c.Table.Delete(f))
		}
	}
	for _, f := range flows { // last, because a mirror is needed for as long as its flow exists
		if f.Passive && t.isPod(f.Reply.Dst) && !closing()[route.Connection{Peer: f.Reply.Src, Port: f.Reply.Dst.Port()}] {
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
