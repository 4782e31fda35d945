package drills

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"path/filepath"
	"slices"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/drills/faults"
	"github.com/drover-mesh/drover/agent/internal/drills/netfault"
	"github.com/drover-mesh/drover/durable"
)

// HaltSignal carries a halt through the drill's faults, and to nodes whose agent is down.
type HaltSignal interface {
	// Listen waits for the signal of a new drill, until Close.
	Listen(token []byte) error
	Received() bool
	Close() error
	// Send signals all nodes of a drill.
	Send(r *droverv1.DrillRegistration) error
}

// Datagram is the HaltSignal of package netfault. The kernel receives it, so a restarted agent finds it too.
type Datagram struct{ Port uint16 }

const listenerID = "registration"

// Listen implements [HaltSignal].
func (d Datagram) Listen(token []byte) error {
	return errors.Join(d.Close(), netfault.ListenForHalt(listenerID, d.Port, token))
}

// Received implements [HaltSignal].
func (Datagram) Received() bool {
	halted, err := netfault.Halted(listenerID)
	return halted && err == nil
}

// Close implements [HaltSignal].
func (Datagram) Close() error { return netfault.Heal(listenerID) }

// Send implements [HaltSignal].
func (Datagram) Send(r *droverv1.DrillRegistration) error {
	var agents []netip.AddrPort
	for _, text := range r.GetAgents() {
		if agent, err := netip.ParseAddrPort(text); err == nil {
			agents = append(agents, agent)
		}
	}
	return netfault.SendHalt(r.GetHaltToken(), agents)
}

// HaltWithoutAgent signals all nodes of this node's last drill, and heals the faults here. The other nodes can't confirm, so
// the response lists them as unreachable. It is nil if this node has seen no drill.
func HaltWithoutAgent(ctx context.Context, runDir string) (*droverv1.HaltDrillResponse, error) {
	r, err := load(runDir)
	if r == nil {
		return nil, err
	}
	if !isLocal(r.GetAgents()[r.GetNode()]) { // as with the socket of a lab's site, whose addresses mean nothing outside it
		return nil, fmt.Errorf("this command does not run in the network namespace of node %s", r.GetNode())
	}
	err = errors.Join(
		durable.Replace(filepath.Join(runDir, haltedFile), []byte(r.GetDrill().GetId()), 0o600),
		Datagram{}.Send(r),
		faults.HealAll(ctx, runDir),
	)
	delete(r.GetAgents(), r.GetNode())
	return &droverv1.HaltDrillResponse{
		Nodes:       []*droverv1.DrillStatus{{Node: r.GetNode(), Drill: r.GetDrill(), Halted: r.GetRunning() || r.GetHalted()}},
		Unreachable: slices.Sorted(maps.Keys(r.GetAgents())),
	}, err
}

// isLocal reports whether an agent's address belongs to this network namespace.
func isLocal(agent string) bool {
	own, _ := net.InterfaceAddrs() // without them nothing is local
	address, err := netip.ParseAddrPort(agent)
	return err == nil && slices.ContainsFunc(own, func(a net.Addr) bool {
		prefix, err := netip.ParsePrefix(a.String())
		return err == nil && prefix.Addr() == address.Addr()
	})
}
