package nat

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/enroll"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/internal/endpoint"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/wire"
)

const (
	frameContacts   wire.Type = 1
	maxContactFrame           = 64 << 10
	// maxContacts is how many an answer holds, and maxEntrances how many addresses are asked in one round.
	maxContacts  = 32
	maxEntrances = 16

	exchangeTimeout = 10 * time.Second
	// firstExchange gives saved keys time to work. The pause doubles up to lostPause while the node is cut off from the mesh.
	// A single tunnel that does not work, whose node is probably down, is asked about less often.
	firstExchange = 2 * time.Second
	lostPause     = 25 * time.Second
	silentPause   = 5 * time.Minute
)

// contacts is the only message of a [transport.Contacts] stream, in both directions. The sender's own comes first.
type contacts struct {
	Nodes   []state.Node `json:"nodes,omitempty"`
	Refusal string       `json:"refusal,omitempty"`
}

func readContacts(c *transport.Conn) (got contacts, err error) {
	m, err := wire.ReadMessage(c, maxContactFrame)
	if err == nil {
		err = m.Decode(&got)
	}
	switch {
	case err != nil:
	case got.Refusal != "":
		err = fmt.Errorf("node %s refuses: %.200s", c.Peer(), got.Refusal)
	case len(got.Nodes) == 0 || got.Nodes[0].Name != c.Peer():
		err = fmt.Errorf("node %s has not sent its own contact", c.Peer())
	}
	return got, err
}

// An Exchange trades contacts with other nodes outside the tunnels. That is how a new node's keys become known, and how tunnels
// recover when one side has lost its keys or its state.
type Exchange struct {
	*Keeper
	Transport *transport.Transport
	Trusts    func(node string) bool // whether a node may speak for others
	Detached  func() bool            // whether this node hears from no leader
}

// Serve answers other nodes until ctx ends.
func (x Exchange) Serve(ctx context.Context) {
	err := peer.ServeStreams(ctx, x.Transport.Listener(transport.Contacts), func(c *transport.Conn) {
		_ = c.SetDeadline(time.Now().Add(exchangeTimeout)) // a failure shows in the read
		got, err := readContacts(c)
		var answer contacts
		if err == nil {
			answer.Nodes, err = x.take(ctx, got.Nodes[:1])
		}
		if err != nil {
			x.Log.Warn("refused a node's tunnel keys", "node", c.Peer(), "err", err)
			answer = contacts{Refusal: err.Error()}
		}
		_ = wire.WriteMessage(c, frameContacts, answer) // the node asks again
	})
	if err != nil {
		x.Log.Error("answering requests for tunnel keys has ended", "err", err)
	}
}

// take adds contacts, of which only the first is from its own node, and sets their tunnels. It returns those that a node needs to
// reach the leader.
func (x Exchange) take(ctx context.Context, nodes []state.Node) (useful []state.Node, err error) {
	x.mu.Lock()
	l, v, now := x.list(), x.View(), time.Now()
	known := append([]state.Node{x.self()}, l.Nodes...)
	for i, n := range nodes {
		if i == 0 {
			err = x.roster.tell(n, known, v, now)
		} else if n.Name != x.Agent.Node && !x.Tunnels.Working(n.Name) {
			x.roster.overhear(n, known, v, now)
		}
	}
	x.mu.Unlock()
	if err != nil {
		return nil, err
	}
	_, _, _ = x.Apply(ctx) // before the other node's first handshake; the loops report errors
	x.changed.Notify()
	relays := l.relays()
	useful = slices.DeleteFunc(l.Nodes, func(n state.Node) bool { return !n.Server && !slices.Contains(relays, n.Name) })
	return append([]state.Node{x.self()}, useful[:min(len(useful), maxContacts)]...), nil
}

// Run asks reachable nodes while this one is cut off from the mesh, or has no working tunnel to one of them.
func (x Exchange) Run(ctx context.Context) {
	failed := task.LogOnce(x.Log.Warn, "could not get the keys of the tunnels")
	pause := firstExchange
	x.mu.Lock()
	if len(x.roster.saved.Nodes) == 0 {
		pause = 0
	}
	x.mu.Unlock()
	for asked := time.Now(); task.Sleep(ctx, pause); pause = min(max(2*pause, time.Second), lostPause) {
		lost := !x.current() || x.Detached()
		if !lost {
			pause = lostPause
		}
		if entrances := x.entrances(lost); len(entrances) > 0 && (lost || time.Since(asked) > silentPause) {
			failed.Note(ctx, x.askAll(ctx, entrances))
			asked = time.Now()
		}
	}
}

// entrances returns whom to ask, as HOST:PORT.
func (x Exchange) entrances(lost bool) (all []string) {
	x.mu.Lock()
	l := x.list()
	x.mu.Unlock()
	for _, name := range l.relays() {
		if n, _ := l.find(name); lost || l.tunnelled(x.roster.self, n) && !x.Tunnels.Working(name) {
			all = append(all, enroll.Entrances(n, l.NodeCIDR)...)
		}
	}
	if lost {
		all = append(all, x.Agent.JoinEndpoints...)
	}
	slices.Sort(all)
	all = slices.Compact(all)
	return all[:min(len(all), maxEntrances)]
}

// askAll fails if nobody has answered.
func (x Exchange) askAll(ctx context.Context, entrances []string) error {
	var problems []string
	for _, a := range task.TellAll(ctx, entrances, task.Bounds{Timeout: exchangeTimeout}, x.ask) {
		if a.Err == nil {
			return nil
		}
		problems = append(problems, a.Node+": "+a.Err.Error())
	}
	return errors.New(strings.Join(problems, "; "))
}

func (x Exchange) ask(ctx context.Context, entrance string) error {
	host, port, _ := net.SplitHostPort(entrance) // the configuration has been checked
	number, _ := strconv.ParseUint(port, 10, 16)
	addrs, err := endpoint.Resolve(ctx, host)
	if err != nil {
		return err
	}
	return x.Transport.DialOutside(ctx, netip.AddrPortFrom(addrs[0], uint16(number)), transport.Contacts, func(c *transport.Conn) error {
		if c.Peer() == x.Agent.Node {
			return errors.New("it is this node")
		}
		if err := wire.WriteMessage(c, frameContacts, contacts{Nodes: []state.Node{x.self()}}); err != nil {
			return err
		}
		got, err := readContacts(c)
		if err != nil {
			return err
		}
		if !x.Trusts(c.Peer()) {
			got.Nodes = got.Nodes[:1]
		}
		_, err = x.take(ctx, got.Nodes[:min(len(got.Nodes), 1+maxContacts)])
		return err
	})
}
