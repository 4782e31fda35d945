package agent

import (
	"context"
	"errors"
	"sync"

	"github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/drill"
	"github.com/drover-mesh/drover/agent/internal/failover/recovery"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/enroll"
	"github.com/drover-mesh/drover/agent/internal/mesh/offline"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/pods/probe"
	"github.com/drover-mesh/drover/agent/internal/server"
	"github.com/drover-mesh/drover/agent/internal/sys/watchdog"
	"github.com/drover-mesh/drover/agent/internal/workloads"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/task"
)

// serve runs the agent until ctx ends. Everything that it starts has ended when it returns.
func (a *agent) serve(ctx context.Context) error {
	points, err := drill.Open(a.config.Drill, a.log)
	if err != nil {
		return err
	}
	life, end := context.WithCancel(ctx)
	defer end()
	tasks, moveTasks := task.NewGroup(life), task.NewGroup(life)
	pipeline := migrate.Config{
		Node: a.node.Name, Journals: a.node.StatePath(node.JournalsDir), Ledger: a.quorum, Leases: cluster.Leases{Quorum: a.quorum},
		Log: a.logFor("migrate"), Reach: points.Reach, ReachPod: nil, ObserveArrival: a.tracer.ObserveArrival,
	}
	p, err := a.wire(pipeline, tasks, moveTasks)
	if err != nil {
		return err
	}
	arrivals := migrate.NewArrivals(life, p.moves.Config, p.target)
	defer func() {
		end()
		moveTasks.Wait()
		arrivals.Close()
		tasks.Wait()
	}()

	// Take over from the previous agent.
	if err := p.fence.Resume(life); err != nil { // it is retried, and pods without a failover policy need no fence
		a.log.Error("taking over the fence of an earlier agent", "err", err)
	}
	if err := arrivals.Recover(); err != nil { // those pods stay as they are, but must not hold up the others
		a.log.Error("reading the journals of moves", "err", err)
	}
	finishMoves := p.recoverMoves(arrivals.Held)

	socket, err := api.ListenUnix(a.config.Socket)
	if err != nil {
		return err
	}
	g, running := errgroup.WithContext(life)
	run := func(loop func(context.Context)) { g.Go(func() error { loop(running); return nil }) }
	a.serveMetrics(running, g, p)
	server := &server.Server{
		Config: a.config, Node: a.node, Links: a.links, Quorum: a.quorum, Reader: p.reader, Proposer: p.proposer, Cold: p.cold, Topology: p.topology,
		Backend: p.backend, Dispatch: p.backend.Drainer.Dispatch, History: a.history, Placements: p.placements, Metrics: a.metrics, Log: a.log,
	}
	peers := peer.Server{
		Arrivals: arrivals, Layers: a.stores.Layers, Pages: p.pageServer, Standbys: p.standbys, Uploads: peer.NewUploads(), Prepared: nil, Freezing: nil,
		Packets: peer.Returner{Node: a.node.Name, State: a.quorum, Take: a.router.HandBack}, Log: a.logFor("migrate"), Secrets: p.secrets, Tokens: nil,
		Admit: a.links.Guard.PeerRequest, Cold: p.cold,
	}
	if a.kubernetes != nil {
		peers.Tokens = a.tokenExchange()
	}
	server.API(running, g, socket)
	server.Peers(running, g, peers)
	run((&enroll.Service{
		Config: a.config, Quorum: a.quorum, Transport: a.links.Transport, Revocations: a.links.Revocations, CaughtUp: p.reader.CaughtUp(), Log: a.logFor("enrol"),
	}).Run)
	run(func(ctx context.Context) { a.links.KnownPeers.Run(ctx, a.quorum) })
	run(func(ctx context.Context) { a.links.Trust.Persist(ctx, a.quorum, p.reader.CaughtUp()) })
	run(a.links.Backups.Run)
	run(points.Tell)
	run(p.faults.Run)
	run(p.drills.Run)
	run(a.history.Run)
	run(func(ctx context.Context) {
		watchdog.Run(ctx, watchdog.StatusCheck(a.config.Socket), a.logFor("watchdog"))
	})
	run(p.backend.Nodes.Reachable.Run)
	run(func(ctx context.Context) {
		p.fence.Run(ctx, func(uid string) bool { return p.restorer.Gated(arrivals.Of(uid)) || p.resumer.Gated(uid) })
	})
	run(func(ctx context.Context) {
		p.pagers.Run(ctx, func(ctx context.Context, uid string, why error) error {
			return p.recovery.FailMemoryLost(ctx, uid, why, arrivals.Held)
		})
	})
	g.Go(func() error { return a.join(running, p, finishMoves, arrivals.Held) })
	run((&recovery.Failovers{Leader: a.quorum, Events: a.events, Readiness: a.links.Members.Readiness, Measurer: a.links.Measurer, Counter: a.metrics.Failovers, Log: a.logFor("failover")}).Run)
	run(func(ctx context.Context) {
		p.images.RunPrefetch(ctx, a.quorum, a.links.Members.Readiness, a.links.Measurer)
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

// join registers this node, then runs everything that needs a current view of the mesh, until ctx ends. finishMoves starts
// to finish the moves of the previous agent; arriving reports whether a pod is moving here.
func (a *agent) join(ctx context.Context, p *parts, finishMoves func(), arriving func(uid string) bool) error {
	g, ctx := errgroup.WithContext(ctx)
	run := func(loop func()) { g.Go(func() error { loop(); return nil }) }
	runPods := sync.OnceFunc(func() { a.runPods(ctx, p, run, arriving) })
	run(func() {
		if a.kubernetes == nil && task.Sleep(ctx, offline.After) && a.links.Offline.Begin(a.links.Backups.Last()) {
			a.log.Warn("no quorum yet; running the pods that no other node can have", "state_saved", a.links.Offline.Saved())
			p.reader.SetOffline()
			runPods()
		}
	})

	self := a.node.Describe(ctx, a.config, a.version, a.log)
	self.Enrols = a.links.Transport.Identity().Authority != nil
	if a.router.Tunnels != nil {
		self.Tunnels = a.router.Tunnels.Ends()
	}
	created, ok := p.proposer.Register(ctx, a.config, self)
	if !ok {
		return g.Wait()
	}
	p.reader.SetCaughtUp()
	if err := a.router.Apply(ctx, self.Name, a.quorum.View()); err != nil {
		a.log.Error("setting routes", "err", err)
	}
	finishMoves() // in the background: a move whose target is lost stays open, and must not hold up other pods

	runPods()
	if created {
		run(func() { a.quorum.RaiseNewMesh(ctx) })
	}
	if a.kubernetes != nil {
		g.Go(func() error { return a.runKubernetes(ctx, p.mover) })
	} else {
		records := offline.Keeper{
			Node: self.Name, Records: a.links.Offline.Records, State: a.quorum, Inputs: a.runtime.Inputs, Log: a.log,
			StoreSecrets: !a.config.Offline.NoSecrets && !self.Enrols, // with the CA key it can decrypt them itself
		}
		run(func() { records.Run(ctx) })
		run(func() { p.recovery.RunStartOver(ctx, arriving) })
		run(func() { p.stale.Run(ctx, arriving) })
		run(func() { p.copies.Run(ctx) })
		run(func() { p.standbys.Run(ctx) })
		run(func() { p.standbys.RunReplicas(ctx) })
	}
	run(func() { a.stores.Cache.Run(ctx, a.quorum) }) // with an older view it would evict the files of pods that exist
	controller := workloads.Controller{
		Node: self.Name, State: a.quorum, Nodes: p.placements, Readiness: a.links.Members.Readiness, Measurer: a.links.Measurer, Events: a.events, Log: a.logFor("workloads"),
	}
	run(func() { controller.Run(ctx) })
	run(func() { a.stores.Quota.Run(ctx) })
	if a.router.Tunnels != nil {
		run(func() { a.router.AdvertiseTunnels(ctx, self, p.proposer) })
	}
	return g.Wait()
}

// runPods starts what this node's pods and their network need, also without a quorum.
func (a *agent) runPods(ctx context.Context, p *parts, run func(func()), arriving func(uid string) bool) {
	mesh := a.links.Offline
	if a.kubernetes == nil {
		proposer := &cluster.Proposer{State: offline.Local{Mesh: mesh}, Log: a.log}
		readiness := probe.Reporter{Node: a.node.Name, Proposer: proposer, ListPods: p.backend.ListPods, Log: a.log}
		readiness.Report(ctx)
		run(func() { readiness.Run(ctx) })
		run(func() { p.recovery.Run(ctx, p.reader.CaughtUp(), arriving) })
		run(func() { p.supervisor.Run(ctx, arriving) })
		run(func() { p.supervisor.RunInputs(ctx, arriving) })
		run(func() { p.probes.Run(ctx) })
	}
	run(func() { a.router.Run(ctx, a.node.Name, mesh, a.log) })
	run(func() { p.network.Run(ctx) })
}

func (a *agent) notify(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		a.log.Warn("notifying systemd", "err", err)
	}
}
