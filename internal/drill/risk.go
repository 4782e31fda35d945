package drill

import (
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill/scenario"
)

const (
	// recoveryTime is how long a fault still counts after its end, for an agent to restart or reconnect.
	recoveryTime = 5 * time.Second

	// A link that is this bad counts as cut, because heartbeats may miss their timeouts.
	severeLoss  = 20 // percent
	severeDelay = 250 * time.Millisecond
	severeRate  = 1_000_000 // bits per second
)

// risk is an effect of a step beyond the drill's pod.
type risk struct {
	needs scenario.Risk // empty if the effect is only reported
	text  string
}

// risks returns what a step may do to the quorum and to other pods, in the worst order of its faults.
func (m mesh) risks(s Step) (risks []risk) {
	var outages []outage
	for _, f := range s.Faults {
		outages = append(outages, m.outageAt(s, f.spec.After))
	}
	if slices.ContainsFunc(outages, func(o outage) bool { return len(o.leaders) == 0 }) {
		text := fmt.Sprintf("the faults may cost the quorum, which needs %d of the servers %s", len(m.status.Servers)/2+1, list(m.status.Servers, ", "))
		if down := m.names(func(n *node) bool { return n.down && slices.Contains(m.status.Servers, n.Name) }); len(down) > 0 {
			text += " (down already: " + list(down, ", ") + ")"
		}
		risks = append(risks, risk{scenario.QuorumLoss, text})
	}
	add := func(needs scenario.Risk, text string, affected func(api.Pod) bool) {
		var names []string
		for _, pod := range m.others {
			if n := m.node(pod.Node); n != nil && !n.down && affected(pod) {
				names = append(names, pod.Name+" on "+pod.Node)
			}
		}
		if len(names) > 0 {
			risks = append(risks, risk{needs, text + ": " + list(names, ", ")})
		}
	}
	add(scenario.OtherPods, "the drain moves other pods", func(pod api.Pod) bool { return pod.Node == s.drained })
	for _, kind := range []string{scenario.PowerLoss, scenario.DiskFull} {
		add(scenario.OtherPods, kind+" also hits other pods", func(pod api.Pod) bool {
			return slices.ContainsFunc(s.Faults, func(f Fault) bool { return f.Kind == kind && f.Node == pod.Node })
		})
	}
	// A third of the lease may have passed at the start, and reconnecting may take another.
	if s.faultTime() > m.lease()/3 {
		add(scenario.OtherPods, "a lease may expire, which freezes or fails over other pods", func(pod api.Pod) bool {
			return hasPolicy(pod) && slices.ContainsFunc(outages, func(o outage) bool { return o.blocksRenewal(pod.Node) })
		})
	}
	add("", "other pods share the faulted links", func(pod api.Pod) bool {
		return slices.ContainsFunc(s.Faults, func(f Fault) bool {
			return f.spec.Network() && (f.Node == pod.Node || slices.Contains(f.Peers, pod.Node))
		})
	})
	return risks
}

// outage is what does not work at one moment of a step.
type outage struct {
	down    map[string]bool
	cut     map[[2]string]bool
	leaders []string // the servers that may lead then
}

// outageAt returns the outage at a time after the step's start. A fault at a point may be in effect at any time.
func (m mesh) outageAt(s Step, t time.Duration) outage {
	o := outage{down: map[string]bool{}, cut: map[[2]string]bool{}}
	for _, n := range m.nodes {
		o.down[n.Name] = n.down
	}
	for _, f := range s.Faults {
		switch {
		case f.At == "" && (t < f.spec.After || t >= f.spec.After+f.spec.For+recoveryTime):
		case stopsAgent(f.spec):
			o.down[f.Node] = true
		case cutsLink(f.spec):
			for _, peer := range f.Peers { // even one way, since requests need answers
				o.cut[[2]string{f.Node, peer}], o.cut[[2]string{peer, f.Node}] = true, true
			}
		}
	}
	servers := m.status.Servers
	for _, server := range servers {
		if voters := slices.DeleteFunc(slices.Clone(servers), func(v string) bool { return !o.connects(server, v) }); len(voters) > len(servers)/2 {
			o.leaders = append(o.leaders, server)
		}
	}
	if slices.Contains(o.leaders, m.status.Leader) {
		o.leaders = []string{m.status.Leader}
	}
	return o
}

// stopsAgent includes a full disk, on which a server cannot write its log.
func stopsAgent(f scenario.Fault) bool {
	return f.Process == scenario.Agent || slices.Contains([]string{scenario.Panic, scenario.PowerLoss, scenario.DiskFull}, f.Kind)
}

func cutsLink(f scenario.Fault) bool {
	return f.Kind == scenario.Partition || f.Percent >= severeLoss || f.Delay >= severeDelay || f.Kind == scenario.Rate && f.Rate <= severeRate
}

func (o outage) connects(a, b string) bool {
	return !o.down[a] && !o.down[b] && !o.cut[[2]string{a, b}]
}

func (o outage) blocksRenewal(node string) bool {
	return len(o.leaders) == 0 || slices.ContainsFunc(o.leaders, func(leader string) bool { return !o.connects(node, leader) })
}
