package flows

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// Carries reports whether the methods for host pods do anything for p. A nil Carrier carries nothing.
func (c *Carrier) Carries(p state.Pod) bool {
	return c != nil && p.Kubernetes == nil && routing.Tracked(c.State.View())
}

// around returns the topology of a host pod.
func (c *Carrier) around(p state.Pod) topology {
	v := c.State.View()
	t := topologyOf(v, c.Node, p.Addrs()...)
	t.host, t.routed, t.anchors = true, append(t.routed, v.PodCIDR6()), map[uint32]string{}
	t.egress = v.Network().Egress
	for _, n := range v.Nodes() {
		if t.anchors[anchorOf(n)] = n.Name; n.Name == c.Node {
			t.self = anchorOf(n)
		}
	}
	return t
}

// Warnings describes the connections that a move will break, or that will depend on this node afterwards.
func (c *Carrier) Warnings(p state.Pod) (warnings []string, err error) {
	t := c.around(p)
	flows, err := c.Table.Of(t.addrs...)
	if errors.Is(err, conntrack.ErrUnsupported) {
		return []string{fmt.Sprintf("connections through Services or to the internet will break: on %s, %v", c.Node, err)}, nil
	}
	var broken []netip.AddrPort
	var anchored []conntrack.Flow
	for _, f := range flows {
		if next, needed := t.carry(f); t.foreign(f) && f.State == conntrack.Established {
			broken = append(broken, t.sent(f).Dst)
		} else if needed && next.Mark == t.self { // earlier moves have warned of the other anchors
			anchored = append(anchored, next)
		}
	}
	warnings = append(routing.BrokenByNAT(c.Node, broken), t.anchorWarnings(anchored, 0)...)
	carried, omitted := t.carried(flows)
	if len(carried) > maxFlows {
		return nil, fmt.Errorf("%w: move it when it has fewer", tooMany(carried))
	}
	if omitted > 0 {
		warnings = append(warnings, fmt.Sprintf("a move carries at most %d tracked connections, so a network policy will take %d UDP flows for new ones", maxFlows, omitted))
	}
	return warnings, err
}

// Uses reports whether a pod of either driver has connections that an older target can't keep.
func (c *Carrier) Uses(p state.Pod) ([]preserve.Use, error) {
	if c == nil || p.Kubernetes == nil && !c.Carries(p) {
		return nil, nil
	}
	t := c.around(p)
	flows, err := c.Table.Of(t.addrs...)
	if !slices.ContainsFunc(flows, func(f conntrack.Flow) bool { return t.remapped(f) && f.State == conntrack.Established }) {
		return nil, unlessUnsupported(err)
	}
	return []preserve.Use{{Kind: preserve.RemappedPorts, Who: "the pod"}}, nil
}

// TargetWarnings warns if this node can't keep the translated connections of a pod that moves here.
func (c *Carrier) TargetWarnings(p migrate.Plan) []string {
	if p.Source == p.Target || !c.Carries(p.Pod) {
		return nil
	}
	_, err := c.Table.Of(p.Pod.Addr)
	if err = cmp.Or(err, c.Router.AnchorsError()); err == nil {
		return nil
	}
	return []string{fmt.Sprintf("connections through Services or to the internet may break on %s; run drover doctor there: %v", c.Node, err)}
}

// Save writes the entries of a frozen pod to an image in dir, if it has any, and returns the image's name.
func (c *Carrier) Save(_ context.Context, p migrate.Plan, dir string) ([]string, error) {
	if p.Source == p.Target || !c.Carries(p.Pod) {
		return nil, nil
	}
	t := c.around(p.Pod)
	t.oldTarget = !p.Preserves.Has(preserve.RemappedPorts)
	image, err := c.save(p.Pod.UID, t)
	if err != nil || len(image) == 0 {
		return nil, unlessUnsupported(err)
	}
	return []string{imageName}, os.WriteFile(filepath.Join(dir, imageName), image, 0o600)
}

// Expect prepares the target for a pod whose connections it anchors. Once the source diverts the pod's packets, the replies pass
// this node twice.
func (c *Carrier) Expect(p state.Pod) error { return c.tidyTarget(p, conntrack.Table.Put) }

// Arrived cleans up on the target after the move, and undoes Expect.
func (c *Carrier) Arrived(p state.Pod) error {
	if !c.Carries(p) {
		return nil
	}
	return errors.Join(unlessUnsupported(c.closeAnchored(p.UID, c.around(p))), c.tidyTarget(p, conntrack.Table.Delete))
}

// tidyTarget removes stray entries, and changes the mirrors of the connections that this node anchors.
func (c *Carrier) tidyTarget(p state.Pod, change func(conntrack.Table, conntrack.Flow) error) error {
	if !c.Carries(p) {
		return nil
	}
	t := c.around(p)
	return c.changeMirrors(t, p.Addr, t.anchoredHere, change)
}

// Load adds the entries that Save has written on the source, and that ImageArrived has not. It must succeed before the pod resumes.
func (c *Carrier) Load(p state.Pod, dir string) error {
	if c == nil || p.Kubernetes != nil { // not Carries: the source may know of the first Service sooner
		return nil
	}
	return c.loadFile(c.around(p), filepath.Join(dir, imageName), c.complete)
}

// Forget removes the entries of a pod whose network has been removed from this node. It is idempotent.
func (c *Carrier) Forget(ctx context.Context, p state.Pod) error {
	if !c.Carries(p) {
		return nil
	}
	return unlessUnsupported(c.forget(ctx, p.UID, c.around(p)))
}

// unlessUnsupported lets pods move and end on a kernel that can't list connections. Warnings tells the user.
func unlessUnsupported(err error) error {
	if errors.Is(err, conntrack.ErrUnsupported) {
		return nil
	}
	return err
}
