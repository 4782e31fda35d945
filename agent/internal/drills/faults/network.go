package faults

import (
	"context"

	"github.com/drover-mesh/drover/agent/internal/drills/netfault"
)

// network is a fault of package netfault.
type network struct {
	job     *job
	packets int
}

func (n *network) inject(context.Context) error {
	return netfault.Inject(n.job.id(), n.job.Fault, n.job.Traffic)
}

func (n *network) poll() measurement {
	if packets, err := netfault.Packets(n.job.id()); err == nil {
		n.packets = int(packets)
	}
	verb := "dropped "
	if kind := n.job.Fault.GetKind(); kind == netfault.Delay || kind == netfault.Rate {
		verb = "queued "
	}
	return measurement{hit: n.packets > 0, detail: verb + count(n.packets, "packet", "packets")}
}

// release leaves the rules to [record.clean], because they outlive the worker.
func (*network) release() {}
