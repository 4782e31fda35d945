package agent

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/network/nat"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/agent/tunnel"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// TunnelWait is how long WithTunnels waits for nodes behind NAT. They look for a lost server twice a minute.
const TunnelWait = 45 * time.Second

// WithTunnels calls f while a host without an agent has tunnels to the nodes of a mesh. It is for restoring a backup, whose state is v.
// An empty host is left as it was. A host with pods keeps its network, and the tunnels and keys that their traffic uses.
func WithTunnels(ctx context.Context, c configs.Config, identity *transport.Identity, v state.View, hasPods bool, f func() error) (err error) {
	if !hasPods {
		if c.StateDir, err = os.MkdirTemp("", "drover-tunnels-"); err != nil {
			return err
		}
		c.RunDir = c.StateDir
		defer func() {
			later := context.WithoutCancel(ctx)
			err = errors.Join(err, tunnel.StopTraversal(later, c.RunDir), tunnel.Sweep(), route.Sweep(later, route.Config{}), os.RemoveAll(c.StateDir))
		}()
	}
	if err := os.MkdirAll(c.RunDir, 0o700); err != nil { // the run directory is missing after a reboot
		return err
	}
	c.NodeCIDR = v.Network().NodeCIDR
	log := slog.New(slog.DiscardHandler)
	devices, err := routing.Open(ctx, c, nil, log)
	if err != nil {
		return err
	}
	defer devices.Close()
	links, err := transport.Listen(transport.Config{Addr: c.Address, Outside: len(c.Endpoints) > 0, Identity: identity, Log: log, Revoked: v.Revoked})
	if err != nil {
		return err
	}
	defer links.Close()
	keeper := nat.New(nat.Config{Agent: c, Router: devices.Router, Tunnels: devices.Tunnels, View: state.New().View, CaughtUp: nil, Log: log})
	keeper.BeginWith(v)
	exchange := nat.Exchange{Keeper: keeper, Transport: links, Trusts: func(string) bool { return false }, Detached: func() bool { return true }}
	var loops sync.WaitGroup
	defer loops.Wait()
	running, stop := context.WithCancel(ctx)
	defer stop()
	for _, loop := range []func(context.Context){keeper.Run, exchange.Serve, exchange.Run} {
		loops.Go(func() { loop(running) })
	}
	if err := task.Pause(ctx, TunnelWait); err != nil { // also for nodes that the backup does not know
		return err
	}
	return f()
}
