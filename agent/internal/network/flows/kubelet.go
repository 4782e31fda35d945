package flows

import (
	"context"
	"errors"

	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/kube"
)

// Kubelet moves the tracked connections of a kubelet's pod. It is a hook of a move, and [Kubelet.Image] is the attachment.
type Kubelet struct{ c *Carrier }

// Kubelet returns the hook.
func (c *Carrier) Kubelet() Kubelet { return Kubelet{c} }

func (c *Carrier) topology(m kube.Move) topology { return topologyOf(c.State.View(), c.Node, m.Addr) }

// Check warns of the connections that will depend on another node than the target, and of peers that have a twin there.
func (k Kubelet) Check(_ context.Context, m kube.Move, end migrate.Role) (found kube.Findings, err error) {
	t := k.c.topology(m)
	flows, err := k.c.Table.Of(m.Addr)
	if err != nil || end != migrate.AsSource {
		return found, err
	}
	if flows, _ = t.carried(flows); len(flows) > maxFlows {
		found.Refuse(tooMany(flows).Error(), "move it when it has fewer")
	}
	var target uint32
	for _, n := range k.c.State.View().Nodes() {
		if in := n.Kubernetes; in != nil && m.Target == (kube.Place{Cluster: in.Cluster, Node: in.Name}) {
			if target = anchorOf(n); m.CrossesClusters() {
				found.Warnings = t.twinWarnings(flows, *in)
			}
		}
	}
	found.Warnings = append(found.Warnings, t.anchorWarnings(flows, target)...)
	return found, nil
}

// Begin removes stray entries from the target. The pod's connections are known only once it is frozen.
func (k Kubelet) Begin(_ context.Context, m kube.Move, end migrate.Role) error {
	if end != migrate.AsTarget {
		return nil
	}
	return k.tidyTarget(k.c.topology(m), m, conntrack.Table.Add)
}

// tidyTarget removes stray entries, and changes the mirrors of the connections whose packets return.
func (k Kubelet) tidyTarget(t topology, m kube.Move, change func(conntrack.Table, conntrack.Flow) error) error {
	return k.c.changeMirrors(t, m.Addr, func(f conntrack.Flow) bool { return m.CrossesClusters() && t.returns(f) }, change)
}

// Finish removes the pod's own entries from the end at which it does not run, and cleans up where it has arrived.
func (k Kubelet) Finish(ctx context.Context, m kube.Move, end migrate.Role, moved bool) error {
	if end == migrate.AsTarget && moved {
		t := k.c.topology(m)
		return errors.Join(k.c.closeAnchored(m.UID, t), k.tidyTarget(t, m, conntrack.Table.Delete))
	}
	if (end == migrate.AsSource) != moved {
		return nil
	}
	return k.c.forget(ctx, m.UID, k.c.topology(m))
}

// Image is the attachment that carries a pod's tracked connections.
type Image struct {
	c         *Carrier
	oldTarget bool
}

// Image returns the attachment.
func (k Kubelet) Image() Image { return Image{c: k.c} }

// For returns an attachment that saves only what the target of a move accepts.
func (i Image) For(p migrate.Plan) Image { return Image{i.c, !p.Preserves.Has(preserve.RemappedPorts)} }

// Name names the image.
func (Image) Name() string { return imageName }

// Save returns the entries that the target needs.
func (i Image) Save(_ context.Context, m kube.Move) ([]byte, error) {
	t := i.c.topology(m)
	t.oldTarget = i.oldTarget
	return i.c.save(m.UID, t)
}

// Load adds the entries that Save has returned on the source, and that [Carrier.ImageArrived] has not.
func (i Image) Load(_ context.Context, m kube.Move, data []byte) error {
	return i.c.complete(i.c.topology(m), data)
}

// Finish does nothing: the mirrors are needed until the source has cleaned up, and expire.
func (Image) Finish(context.Context, kube.Move) error { return nil }
