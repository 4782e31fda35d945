package drilllab

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/drill"
	"github.com/drover-mesh/drover/internal/drill/scenario"
	"github.com/drover-mesh/drover/test/wan"
)

// Injects implements [drill.Lab]. It includes delays, because the emulated WAN needs no netem.
func (m *Mesh) Injects(f *droverv1.Fault) bool {
	return f.GetKind() == scenario.Delay || scenario.Fault{Kind: f.GetKind(), For: f.GetDuration().AsDuration()}.LabOnly()
}

// Inject implements [drill.Lab].
func (m *Mesh) Inject(ctx context.Context, f *droverv1.Fault) (drill.Heal, error) {
	switch site := f.GetNode(); f.GetKind() {
	case scenario.PowerLoss:
		return func(ctx context.Context) (bool, string, error) {
			return true, "cut the power and rebooted", m.Boot(ctx, site)
		}, m.Crash(ctx, site)
	case scenario.MemoryLeak:
		return m.leak(ctx, f)
	case scenario.Kill:
		if err := errors.Join(m.KeepAgent(ctx, site, false), m.SignalAgent(ctx, site, unix.SIGKILL)); err != nil {
			return nil, errors.Join(err, m.KeepAgent(ctx, site, true))
		}
		return func(ctx context.Context) (bool, string, error) {
			return true, "killed the agent and kept it down", m.KeepAgent(ctx, site, true)
		}, nil
	case scenario.Corruption:
		return linkFault{
			fault: f, verb: "corrupted", on: wan.Change{Corrupt: new(f.GetPercent() / 100)}, off: wan.Change{Corrupt: new(0.0)},
			affected: func(c wan.Counters) wan.Count { return c.Corrupted },
		}.inject(ctx, m)
	case scenario.Delay:
		return linkFault{
			fault: f, verb: "delayed", on: wan.Change{Delay: new(linkDelay + f.GetDelay().AsDuration())}, off: wan.Change{Delay: new(linkDelay)},
			affected: func(c wan.Counters) wan.Count { return c.Sent },
		}.inject(ctx, m)
	}
	return nil, fmt.Errorf("the lab cannot inject %s", f.GetKind())
}

// linkFault is a change to the emulated links between a node and its peers.
type linkFault struct {
	fault    *droverv1.Fault
	on, off  wan.Change
	verb     string
	affected func(wan.Counters) wan.Count
}

func (l linkFault) inject(ctx context.Context, m *Mesh) (drill.Heal, error) {
	before, err := l.set(ctx, m, l.on)
	return func(ctx context.Context) (bool, string, error) {
		after, err := l.set(ctx, m, l.off)
		return after > before, fmt.Sprintf("%s %d packets", l.verb, after-before), err
	}, err
}

// set changes the links, and returns the sum of their counters.
func (l linkFault) set(ctx context.Context, m *Mesh, change wan.Change) (packets uint64, err error) {
	toPeer := func(from, to string) bool {
		return from == l.fault.GetNode() && slices.Contains(l.fault.GetPeers(), to)
	}
	links, err := m.WAN().Links(ctx)
	for _, link := range links {
		if toPeer(link.From, link.To) || !l.fault.GetOneWay() && toPeer(link.To, link.From) {
			packets += l.affected(link.Counters).Packets
			err = errors.Join(err, m.WAN().SetOneWay(ctx, link.From, link.To, change))
		}
	}
	return packets, err
}
