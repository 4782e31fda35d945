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
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/bounded"
)

// router is what a Carrier needs of the node's network.
type router interface {
	AnchorsError() error
	Connections(uid string) (map[route.Connection]bool, error)
	Remnants(ctx context.Context, mesh cluster.State) ([]route.Remnant, error)
}

// Carrier moves tracked connections to and from one node. Its methods are for host pods; [Carrier.Kubelet] serves the others.
type Carrier struct {
	Node   string // this node's name in the mesh
	Router router
	State  cluster.State
	Table  conntrack.Table

	changing sync.Mutex // keeps the clean-up of one move from deleting what the next has loaded
	leaving  sync.Map   // the topology, by uid, of each pod that may leave entries for the Cleaner
}

// anchorWarnings describes the carried TCP connections that depend on another node than the one with the mark target.
func (t topology) anchorWarnings(carried []conntrack.Flow, target uint32) (warnings []string) {
	byAnchor := map[uint32][]conntrack.Flow{}
	for _, f := range carried {
		if f.Mark != 0 && f.Mark != target && f.State == conntrack.Established && !t.anchoredAtPeer(f) {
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
func (c *Carrier) save(uid string, t topology) ([]byte, error) {
	flows, err := c.Table.Of(t.addrs...)
	if err != nil {
		return nil, err
	}
	c.leaving.Store(uid, t)
	if t.sockets, err = c.Router.Connections(uid); err != nil {
		return nil, err
	}
	if flows, _ = t.carried(append(flows, t.expired(flows)...)); len(flows) > maxFlows {
		return nil, tooMany(flows)
	}
	var image bytes.Buffer
	lines := json.NewEncoder(&image)
	for _, f := range flows {
		if err := lines.Encode(f); err != nil {
			return nil, err
		}
	}
	return image.Bytes(), each(t.mirrors(flows), c.Table.Put)
}

func each(flows []conntrack.Flow, do func(conntrack.Flow) error) error {
	for _, f := range flows {
		if err := do(f); err != nil {
			return err
		}
	}
	return nil
}

// ImageArrived loads the NAT and the anchors of an incoming pod, in place of stale entries. It ignores other images. The restore
// would be too late: Activate, which runs beside it, lets replies bypass the source's NAT, and CRIU's sockets send.
func (c *Carrier) ImageArrived(p migrate.Plan, name, file string) error {
	if c == nil || name != imageName {
		return nil
	}
	if p.Kubernetes != nil {
		return c.loadFile(c.topology(*p.Kubernetes), file, c.load)
	}
	return c.loadFile(c.around(p.Pod), file, c.load)
}

func (c *Carrier) loadFile(t topology, file string, load func(topology, []byte) error) error {
	image, err := bounded.ReadFile(file, maxImageSize)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if err = load(t, image); err != nil {
		if _, why := c.Table.Of(t.addrs...); errors.Is(why, conntrack.ErrUnsupported) { // as preflight has said
			return nil
		}
	}
	return err
}

// entries returns what this node needs for an image: the entries that packets can't do without, and the plain ones.
func (t topology) entries(image []byte) (essential, tcp, udp []conntrack.Flow, err error) {
	flows, err := t.parse(image)
	essential = t.mirrors(flows)
	for _, f := range flows {
		switch {
		case f.Mark == t.self && t.portable(f): // its backend is here
			f.Mark = 0
			essential = append(essential, f)
		case f.Mark == t.self: // the pod is back where this connection's entry has stayed
		case f.Mark != 0 || t.portable(f):
			essential = append(essential, f)
		case f.Protocol == unix.IPPROTO_TCP:
			tcp = append(tcp, f)
		default:
			udp = append(udp, f)
		}
	}
	return essential, tcp, udp, err
}

// load puts the essential entries of an image. It is idempotent.
func (c *Carrier) load(t topology, image []byte) error {
	essential, _, _, err := t.entries(image)
	c.changing.Lock()
	defer c.changing.Unlock()
	return errors.Join(err, each(essential, c.Table.Put))
}

// complete adds the plain entries of an image, and the others if they were lost since load. It is idempotent.
func (c *Carrier) complete(t topology, image []byte) error {
	essential, tcp, udp, err := t.entries(image)
	c.changing.Lock()
	defer c.changing.Unlock()
	return errors.Join(err, each(append(essential, tcp...), c.Table.Add), c.putPlain(t, udp))
}

// putPlain adds UDP flows without NAT. It keeps the entries that this node has for a peer, which may translate them.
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
