package agent

import (
	"context"
	"errors"
	"sync"

	"github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/mesh/offline"
	"github.com/drover-mesh/drover/internal/task"
)

// serve runs the stages of [feature.Work] until ctx ends.
func (a *agent) serve(ctx context.Context) error {
	work := feature.Merge(a.features.Work(), a.server.Work)
	work.AtStart.Prepare(ctx)
	socket, err := api.ListenUnix(a.config.Socket)
	if err != nil {
		return err
	}
	g, running := errgroup.WithContext(ctx)
	work.AtStart.Start(running, g)
	g.Go(func() error { return a.server.Serve(running, socket) })
	withState := sync.OnceFunc(func() {
		work.WithState.Prepare(running)
		work.WithState.Start(running, g)
	})
	g.Go(func() error {
		// A cluster's pods need no agent, unless its CNI does not route the movable ones.
		if (a.kubernetes == nil || a.kubernetes.SharedCIDR.IsValid()) && a.goOffline(running) {
			withState()
		}
		return nil
	})
	g.Go(func() error {
		a.join(running, func() {
			work.CaughtUp.Prepare(running)
			withState()
			work.CaughtUp.Start(running, g)
		})
		return nil
	})

	a.notify(daemon.SdNotifyReady)
	a.log.Info("the agent is ready", "node", a.config.Node, "site", a.config.Site, "version", a.version, "socket", a.config.Socket)
	err = g.Wait()
	a.notify(daemon.SdNotifyStopping)
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		return nil
	}
	return err
}

// goOffline waits a while for a quorum, and reports whether the node then works from its saved state.
func (a *agent) goOffline(ctx context.Context) bool {
	m := a.features.Mesh
	if !task.Sleep(ctx, offline.After) || !m.LastKnown.Begin(m.Backups.Last()) {
		return false
	}
	a.log.Warn("no quorum yet; running the pods that no other node can have", "state_saved", m.LastKnown.Saved())
	m.Reader.SetOffline()
	return true
}

// join registers this node, and calls caughtUp once it has a current view.
func (a *agent) join(ctx context.Context, caughtUp func()) {
	m := a.features.Mesh
	self := m.Self()
	if a.devices.Tunnels != nil {
		self.Tunnels = a.devices.Tunnels.Ends()
	}
	created, ok := m.Proposer.Register(ctx, a.config, self)
	if !ok {
		return
	}
	m.Reader.SetCaughtUp()
	caughtUp()
	if created {
		m.Quorum.RaiseNewMesh(ctx)
	}
}

func (a *agent) notify(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		a.log.Warn("notifying systemd", "err", err)
	}
}
