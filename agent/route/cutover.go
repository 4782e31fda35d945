package route

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Cutover is the source's side of a pod's move. It opens everything it needs in advance, so each operation from Divert on takes
// a fraction of a millisecond. The operations are idempotent.
//
// A migration calls FinishHandshakes, Divert, Drain and ShutEgress at the source, then Release at the target. To abort, it
// calls OpenEgress, Undivert and Admit at the source, and only then RemovePod at the target.
type Cutover struct {
	r      *Router
	ep     *endpoint
	target netip.Addr
	eth0   int
	keeps  bool // see WillKeepClosing
}

// Cutover prepares the move of a local pod to node, which must be a peer. If node is empty, the result can only undo a move,
// with OpenEgress and Undivert.
func (r *Router) Cutover(uid, node string) (*Cutover, error) {
	ep, err := r.endpoint(uid)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	target, ok := r.desired.peers[node]
	r.mu.Unlock()
	if !ok && node != "" {
		return nil, fmt.Errorf("moving pod %s: node %q is no peer of %s", uid, node, r.cfg.Node)
	}
	c := &Cutover{r: r, ep: ep, target: target}
	err = ep.use(func() error {
		link, err := ep.eth0()
		if err == nil {
			c.eth0 = link.Attrs().Index
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("moving pod %s: %w", uid, err)
	}
	return c, nil
}

// Divert forwards the pod's packets from this host to the target. It stays in effect until Undivert, and survives Close, the
// exit of this process and RemovePod.
func (c *Cutover) Divert() error {
	if !c.target.IsValid() {
		return fmt.Errorf("diverting pod %s: no node was named", c.ep.uid)
	}
	return c.ep.use(func() error { return c.r.divert(c.ep, c.target) })
}

// Undivert routes the pod's packets to the local pod again.
func (c *Cutover) Undivert() error {
	return c.ep.use(func() error { return c.r.divert(c.ep, netip.Addr{}) })
}

// Diverted reports whether Divert is in effect.
func (c *Cutover) Diverted() bool {
	c.r.mu.Lock()
	defer c.r.mu.Unlock()
	return c.ep.diverted.IsValid()
}

// divert routes the pod's packets to another node, or to the local pod if to is the zero address. The caller holds op.
func (r *Router) divert(ep *endpoint, to netip.Addr) error {
	if err := r.note(ep, func(s *state) { s.diverted = to }); err != nil {
		return err
	}
	return r.setPods(ep)
}

// ShutEgress makes the pod's kernel drop outgoing packets at route lookup, before they count as sent. A packet lost any later
// would cost the restored socket a retransmission timeout. The pod can still reach itself.
func (c *Cutover) ShutEgress() error {
	return c.ep.use(c.ep.shut)
}

func (ep *endpoint) shut() error {
	var errs []error
	for _, addr := range ep.addrs {
		errs = append(errs, ep.pod.RouteReplace(&netlink.Route{Dst: everywhere(addr), Type: unix.RTN_BLACKHOLE}))
	}
	return wrap(errors.Join(errs...), "shutting the egress of pod %s", ep.uid)
}

// OpenEgress undoes ShutEgress and KeepClosing. Packets queued by Withhold stay queued.
func (c *Cutover) OpenEgress() error {
	return c.ep.use(func() error {
		return wrap(errors.Join(c.ep.open(c.eth0), c.r.unkeep(c.ep)), "opening the egress of pod %s", c.ep.uid)
	})
}

func (ep *endpoint) open(eth0 int) error {
	var errs []error
	for _, addr := range ep.addrs {
		errs = append(errs, ep.pod.RouteReplace(ep.egress(addr, eth0)))
	}
	return errors.Join(errs...)
}
