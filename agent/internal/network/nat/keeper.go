package nat

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"path/filepath"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/agent/tunnel"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// Config is what a Keeper works with.
type Config struct {
	Agent    configs.Config
	Router   *route.Router
	Tunnels  *tunnel.Tunnels
	View     func() state.View
	CaughtUp <-chan struct{} // closed once View is current
	Log      *slog.Logger
}

// A Keeper sets the tunnels, and the routes between nodes through them. It does nothing in a mesh without nodes behind NAT.
type Keeper struct {
	Config
	names   names
	changed task.Signal
	due     chan struct{}

	mu     sync.Mutex
	roster roster
	routed bool // the host may have routes for the node CIDR
}

// New reads what the previous agent knew of the other nodes.
func New(c Config) *Keeper {
	a := c.Agent
	k := &Keeper{Config: c, names: names{known: map[string]resolved{}}, due: make(chan struct{}, 1)}
	k.roster = roster{
		self: state.Node{Name: a.Node, Addr: a.Address, Server: a.Role == configs.Server, Endpoints: a.Endpoints},
		cidr: a.NodeCIDR, path: filepath.Join(a.StateDir, "tunnels", "peers.json"), told: map[string]told{},
	}
	if err := k.roster.load(); err != nil {
		c.Log.Warn("ignoring the saved peers of the tunnels", "file", k.roster.path, "err", err)
	}
	k.routed = k.roster.saved.NodeCIDR.IsValid() || a.NodeCIDR.IsValid()
	return k
}

// BeginWith takes the nodes of a backup in place of saved ones. Call it before Run.
func (k *Keeper) BeginWith(v state.View) { k.roster.saved = k.roster.list(v, true, time.Now()) }

func (k *Keeper) current() bool {
	select {
	case <-k.CaughtUp:
		return true
	default:
		return false
	}
}

// list returns the other nodes. k.mu is held.
func (k *Keeper) list() list { return k.roster.list(k.View(), k.current(), time.Now()) }

// self returns this node's contact.
func (k *Keeper) self() state.Node {
	n := k.roster.self
	n.Tunnels = k.Tunnels.Ends()
	return n
}

// Apply sets the tunnels, and returns the device for each node. active is false if the mesh has no node behind NAT. The caller then
// sets the tunnels.
func (k *Keeper) Apply(ctx context.Context) (devices map[string]string, active bool, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	l := k.list()
	if !l.NodeCIDR.IsValid() {
		if k.routed && k.current() {
			err = errors.Join(k.Router.SetNodes(netip.Prefix{}, nil), k.roster.save(l))
			k.routed = err != nil
		}
		return nil, false, err
	}
	self, mtu := k.roster.self, reachableMTU
	if self.Hidden(l.NodeCIDR) {
		mtu = hiddenMTU
	} else if !k.Agent.Tunnelled() {
		if mtu, err = k.Router.UnderlayMTU(); err != nil {
			return nil, true, err
		}
		mtu -= tunnel.Overhead
	}
	devices, err = k.Tunnels.Set(ctx, mtu, l.peers(self, k.names.lookup))
	routes := map[netip.Addr]string{}
	for _, n := range l.Nodes {
		if l.tunnelled(self, n) {
			routes[n.Addr.Addr()] = devices[n.Name]
		}
	}
	k.routed = true
	return devices, true, errors.Join(err, k.Router.SetNodes(l.NodeCIDR, routes), k.roster.save(l))
}

// Due replaces [tunnel.Tunnels.Due], which Run consumes. It also signals that the peers have changed without a commit.
func (k *Keeper) Due() <-chan struct{} { return k.due }

// Run resolves endpoints and feeds Due until ctx ends. It also sets the tunnels until the node has caught up with the mesh;
// from then on the router calls Apply.
func (k *Keeper) Run(ctx context.Context) {
	var loops sync.WaitGroup
	defer loops.Wait()
	changed := k.changed.Watch(ctx)
	loops.Go(func() {
		k.names.run(ctx, task.LogOnce(k.Log.Warn, "could not resolve the endpoints of other nodes"), k.changed.Notify)
	})
	loops.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-k.Tunnels.Due():
				k.changed.Notify()
			case <-changed:
				select {
				case k.due <- struct{}{}:
				default:
				}
			}
		}
	})
	early, stop := context.WithCancel(ctx)
	defer stop()
	loop := task.Loop{Wake: task.On(k.changed.Watch(early), k.CaughtUp), Every: time.Second, Failed: task.LogOnce(k.Log.Warn, "could not set the tunnels")}
	loop.Run(early, func(context.Context) error {
		if k.current() {
			stop()
			return nil
		}
		_, _, err := k.Apply(ctx)
		return err
	})
}
