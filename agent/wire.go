package agent

import (
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/copies"
	"github.com/drover-mesh/drover/agent/internal/custody/fencing"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/custody/replica"
	"github.com/drover-mesh/drover/agent/internal/custody/teardown"
	"github.com/drover-mesh/drover/agent/internal/drills"
	"github.com/drover-mesh/drover/agent/internal/drills/faults"
	"github.com/drover-mesh/drover/agent/internal/drills/witness"
	"github.com/drover-mesh/drover/agent/internal/driver/host"
	"github.com/drover-mesh/drover/agent/internal/failover/checkpointer"
	"github.com/drover-mesh/drover/agent/internal/failover/recovery"
	"github.com/drover-mesh/drover/agent/internal/failover/resume"
	"github.com/drover-mesh/drover/agent/internal/failover/scrub"
	"github.com/drover-mesh/drover/agent/internal/failover/standby"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/mover"
	"github.com/drover-mesh/drover/agent/internal/measure/topology"
	"github.com/drover-mesh/drover/agent/internal/measure/usage"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/offline"
	"github.com/drover-mesh/drover/agent/internal/moves/coldmove"
	"github.com/drover-mesh/drover/agent/internal/moves/dispatch"
	"github.com/drover-mesh/drover/agent/internal/moves/migration"
	"github.com/drover-mesh/drover/agent/internal/moves/restart"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/network/flows"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/pipeline/admission"
	"github.com/drover-mesh/drover/agent/internal/pipeline/restore"
	"github.com/drover-mesh/drover/agent/internal/pipeline/source"
	"github.com/drover-mesh/drover/agent/internal/pipeline/target"
	"github.com/drover-mesh/drover/agent/internal/placement/drain"
	"github.com/drover-mesh/drover/agent/internal/pods/probe"
	"github.com/drover-mesh/drover/agent/internal/pods/supervisor"
	"github.com/drover-mesh/drover/agent/internal/server/control"
	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/internal/transfer/freeze"
	"github.com/drover-mesh/drover/agent/internal/transfer/images"
	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/internal/transfer/paging"
	"github.com/drover-mesh/drover/agent/internal/trust/secrets"
	"github.com/drover-mesh/drover/agent/internal/workloads"
	"github.com/drover-mesh/drover/agent/internal/workloads/objects"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/support"
	"github.com/drover-mesh/drover/internal/task"
)

// parts are the components that serve runs.
type parts struct {
	reader     *cluster.Reader
	proposer   *cluster.Proposer
	secrets    *secrets.Service
	topology   *topology.Service
	network    *network.Stack
	images     *images.Fetcher
	fence      *fencing.Enforcer
	pagers     *paging.Pagers
	restorer   *restore.Restorer
	target     migrate.Destination
	mover      *mover.Mover // nil on a plain host
	moves      *migration.Manager
	pageServer *memsync.PageServer
	standbys   *standby.Manager
	supervisor *supervisor.Supervisor
	placements workloads.Peers
	probes     *probe.Manager
	resumer    *resume.Resumer
	recovery   *recovery.Recovery
	stale      *recovery.StaleCopies
	copies     *copies.Keeper
	cold       *coldmove.Mover
	faults     *faults.Injector
	drills     *drills.Service
	backend    control.Backend
}

// wire builds the components, each from those before it. It starts nothing. Moves run in moveTasks, and all other
// background work in tasks.
func (a *agent) wire(pipeline migrate.Config, tasks, moveTasks *task.Group) (*parts, error) {
	n, mesh, log, ready, started := a.node, a.quorum, a.log, a.links.Members.Readiness, time.Now()
	lastKnown := a.links.Offline // for what also runs without a quorum
	layers, checkpoints, cache, quota := a.stores.Layers, a.stores.Checkpoints, a.stores.Cache, a.stores.Quota
	detach := a.runtime.Apart("KillSignal=SIGKILL")

	// What all work on pods builds on.
	hostPods := host.New(n, a.runtime, layers)
	hostPods.Log = log
	pods, err := a.openDriver(hostPods)
	if err != nil {
		return nil, err
	}
	reader := cluster.NewReader(lastKnown)
	measured := topology.New(topology.Config{
		Node: n.Name, Window: a.config.TrafficWindow, State: mesh, Reader: reader, Driver: pods, Members: a.links.Members,
		Transport: a.links.Transport, Peers: a.links.Peers, Trusts: a.links.Trust.Trusts, Tasks: tasks, Log: a.logFor("topology"),
	})
	proposer := &cluster.Proposer{State: offline.Committed{Mesh: lastKnown}, Log: log}
	owner := &ownership.Owner{Node: n, Driver: pods, State: lastKnown, Waits: lastKnown.Waits}
	secretService := &secrets.Service{State: lastKnown, Transport: a.links.Transport, Readiness: ready}
	imagePeers := images.MeshPeers{Members: a.links.Members, Transport: a.links.Transport, Client: a.links.Peers, Trusts: a.links.Trust.Trusts}
	fetcher := images.NewFetcher(n.Name, layers, imagePeers, a.config.Registries, a.logFor("images"))
	fetcher.PullSecrets = secretService.PullSecrets
	fence, err := fencing.New(fencing.Config{
		Node: n, Driver: pods, Owner: owner, Leases: mesh, Version: a.version, Detach: detach, Log: a.logFor("fence"),
	})
	if err != nil {
		return nil, err
	}
	pagers, err := paging.NewPagers(paging.Config{
		Store: a.config.PageStore, Detach: detach, State: mesh, Transport: a.links.Transport, Tasks: tasks, Log: a.logFor("pager"),
	})
	if err != nil {
		return nil, err
	}
	tracked, err := conntrack.Open(0)
	if err != nil {
		return nil, err
	}
	a.onClose(tracked.Close)
	carrier := &flows.Carrier{Node: n.Name, Router: a.router, State: lastKnown, Table: tracked}
	pageReceiver := paging.NewReceiver(n, pods, pagers)
	packets := &routing.Buffer{Node: n, Driver: pods, Router: a.router, Tasks: tasks, Transport: a.links.Transport, Log: log}
	podNetwork := network.New(network.Config{
		Agent: a.config, Node: n, Kubernetes: a.kubernetes != nil, State: lastKnown, Router: a.router, Members: a.links.Gossip,
		Announced: offline.Announced{Mesh: lastKnown, Present: a.runtime.Ready}, Detach: detach, Flows: carrier, Log: log,
	})
	freezer := &freeze.Freezer{Driver: pods, Log: log}
	fileSync := &filesync.Syncer{Driver: pods, Freezer: freezer, Quota: quota, Log: log}
	memSync := &memsync.Syncer{Node: n, Driver: pods, Freezer: freezer, Pagers: pagers, Log: log}
	frozenCopies := new(memsync.FrozenCopies)
	replicas := &replica.Store{Node: n, Driver: pods, Cache: cache, Checkpoints: checkpoints, PageReceiver: pageReceiver, Quota: quota, Log: log}
	remover := &teardown.Teardown{
		Node: n, Events: a.events, Driver: pods, State: mesh, Cache: cache, Fence: fence, Flows: carrier, Pagers: pagers, Replicas: replicas, Router: a.router,
		Copies: &copies.Store{Node: n, OwnDirs: hostPods.OwnDirs},
	}

	// Fault drills.
	injector := &faults.Injector{Config: a.config, Node: n, Driver: pods, State: mesh, Detach: detach}
	drillService := drills.New(drills.Config{
		Node: n, Enabled: a.config.Drills.Enabled, State: mesh, Faults: injector, Signal: drills.Datagram{Port: a.config.Address.Port()},
		Witness: &witness.Witness{Node: n, Driver: pods, State: mesh, Router: a.router, Pagers: pagers, Detach: detach},
		Peer:    func(node string) api.Drills { return api.NewPeerClient(a.links.Peers, n.Name, node) },
		Tasks:   tasks, Events: a.events, Log: a.logFor("drills"),
	})
	pipeline.ReachPod = drillService.Reach

	// The life cycle of host pods.
	probes := &probe.Manager{Runtime: a.runtime, State: lastKnown, Owner: owner, Router: a.router, Events: a.events, Log: log}
	a.runtime.OnPreStop(probes.PreStop)
	podSupervisor := &supervisor.Supervisor{
		Node: n, Driver: hostPods, Runtime: a.runtime, State: lastKnown, Fence: fence, Images: fetcher, Owner: owner, Proposer: proposer,
		Router: a.router, Secrets: secretService, Stored: lastKnown.Records, Teardown: remover, Events: a.events, Log: log,
	}
	a.runtime.UseClusterDNS(podSupervisor.UsesClusterDNS)

	// Pods that leave, as a move, a checkpoint or a standby.
	from := &source.Source{
		Node: n, Driver: pods, Backlog: &a.backlog, FileSync: fileSync, Flags: a.kernel.Flags, Freezer: freezer, FrozenCopies: frozenCopies, Layers: layers,
		Kernel: a.kernel.State, Landlocked: a.kernel.Landlocked, Attach: carrier.Save, Flows: carrier, MemSync: memSync, Packets: packets, Router: a.router, Teardown: remover, Log: log,
	}
	taker := &checkpointer.Checkpointer{
		Node: n, Driver: pods, State: mesh, Checkpoints: checkpoints, FileSync: fileSync, Freezer: freezer, MemSync: memSync,
		Owner: owner, Probes: probes, Quota: quota, Reach: pipeline.Reach, Router: a.router, Source: from, Log: log,
	}
	standbys := &standby.Manager{
		Node: n, Driver: pods, State: mesh, Checkpointer: taker, Checkpoints: checkpoints, Images: fetcher, Owner: owner,
		Readiness: ready, Measurer: a.links.Measurer, Replicas: replicas, Router: a.router, Source: from, Transport: a.links.Transport, Events: a.events, Log: a.logFor("standby"),
	}
	moves := &migration.Manager{
		Config: pipeline, Driver: pods, State: mesh, MemSync: memSync, Owner: owner, Probes: probes, Source: from,
		Standbys: standbys, Tasks: moveTasks, Transport: a.links.Transport, Kubernetes: nil, Observers: append(a.observers, &measured.Rates),
	}
	pageServer := &memsync.PageServer{
		Node: n, Driver: pods, State: mesh, FrozenCopies: frozenCopies, Moves: moves, LinkRate: a.links.Transport.Rate, Log: log,
	}

	// Pods that arrive, by a move, from a checkpoint, or after a failover.
	checker := &admission.Checker{
		Node: n, Driver: pods, Cache: cache, Checkpoints: checkpoints, Fence: fence, Layers: layers, PageReceiver: pageReceiver, Quota: quota,
	}
	restorer := &restore.Restorer{Node: n, Driver: pods, Backlog: &a.backlog, Fence: fence, PageReceiver: pageReceiver, Pagers: pagers, Router: a.router, Log: log}
	to := &target.Target{
		Node: n, Driver: pods, Admission: checker, Cache: cache, Departures: moves, Fence: fence, FileSync: fileSync, Freezer: freezer,
		Layers: layers, Packets: packets, PageReceiver: pageReceiver, Pagers: pagers, Replicas: replicas, Restorer: restorer,
		Flows: carrier, Router: a.router, Tasks: tasks, Teardown: remover,
	}
	resumer := &resume.Resumer{
		Node: n, Driver: pods, State: mesh, Cache: cache, Checkpoints: checkpoints, FileSync: fileSync, Images: fetcher, Owner: owner,
		Packets: packets, Proposer: proposer, Reach: pipeline.Reach, Replicas: replicas, Restorer: restorer, Router: a.router,
		MountTmpfs: hostPods.MountMemoryDirs, Start: podSupervisor.Start, Target: to, Teardown: remover, Events: a.events, Log: log,
	}
	recoverer := &recovery.Recovery{
		Node: n, Driver: pods, State: lastKnown, Checkpointer: taker, Images: fetcher, Owner: owner, Pagers: pagers, Readiness: ready,
		Resumer: resumer, Started: started, Supervisor: podSupervisor, Teardown: remover, Events: a.events, Log: log,
	}
	stale := &recovery.StaleCopies{Node: n, Driver: pods, State: mesh, Owner: owner, Peers: a.links.Peers, Router: a.router, Teardown: remover, Log: log}
	cold := &coldmove.Mover{
		Node: n, Driver: hostPods, Idle: podSupervisor.Idle, Files: fileSync, Images: fetcher, Owner: owner, Proposer: proposer, Teardown: remover,
		Peers: a.links.Peers, Transport: a.links.Transport, Events: a.events, Log: a.logFor("migrate"),
	}

	// The control API.
	var b control.Backend
	b.History, b.Drills = a.history, drillService
	stored := &objects.Service{State: lastKnown, Proposer: proposer, Reader: reader, Seal: secretService.Seal}
	b.Objects, b.Networks = stored, stored
	b.Scrubber = &scrub.Scrubber{Node: n, State: mesh, Cache: cache, Checkpointer: taker, Checkpoints: checkpoints, Images: fetcher, Replicas: replicas, Log: log}
	b.Pods = &control.Pods{
		Node: n, Runtime: a.runtime, Fence: fence, Owner: owner, Probes: probes, Proposer: proposer, State: lastKnown, Reader: reader,
		Readiness: ready, Measurer: a.links.Measurer, Recovery: recoverer, Standbys: standbys, Supervisor: podSupervisor, Teardown: remover,
	}
	b.Meter = &usage.Meter{Node: n, Driver: pods, Reader: reader, Quota: quota, Tasks: tasks}
	b.Collector = &support.Collector{
		Host: support.Host{Config: a.config, Drover: node.SameVersion(), Kubernetes: a.kubernetes != nil}, Recent: a.recentLog, View: mesh.View,
	}
	b.Containers = &control.Containers{Runtime: a.runtime, Owner: owner, Proposer: proposer, Reader: reader}
	b.Migrations = &control.Migrations{
		Node: n, Events: a.events, Moves: moves, Quorum: mesh, Reader: reader, Readiness: ready, Measurer: a.links.Measurer, Kubernetes: nil,
		Restarts: &restart.Mover{Node: n, Tasks: tasks, Host: restart.Hosts(n.Name, b.Pods, a.links.Peers), Cold: cold, View: mesh.View, Events: a.events},
	}
	b.Checkpoints = &control.Checkpoints{
		Node: n, Checkpointer: taker, Checkpoints: checkpoints, Images: fetcher, Peers: a.links.Peers, Pods: b.Pods, Quota: quota,
		Reader: reader, Resumer: resumer, Supervisor: podSupervisor,
	}
	b.Images = &control.Images{Node: n, Images: fetcher, Quorum: mesh}
	b.Volumes = &control.Volumes{Node: n, Cache: cache, Proposer: proposer, Quota: quota, Reader: reader}
	b.Drainer = &drain.Drainer{
		Node: n, Cold: cold, Measurer: a.links.Measurer, Events: a.events, Flows: carrier, Moves: moves, Owner: owner, Peers: a.links.Peers, Proposer: proposer, Quorum: mesh, Reader: reader, Readiness: ready, Router: a.router,
		Dispatch: &dispatch.Dispatcher{Node: n.Name, Local: b.Migrations, Peers: a.links.Peers, Proposer: proposer, Reader: reader, Readiness: ready, Kubelet: nil},
	}
	b.Nodes = &control.Nodes{
		Node: n, Drainer: b.Drainer, Gossip: a.links.Gossip, Migrations: b.Migrations, Pods: b.Pods, Proposer: proposer, Quorum: mesh,
		Reachable: cluster.NewReachability(a.links.Transport, a.links.Members.Alive), Reader: reader, Readiness: ready, Transport: a.links.Transport,
	}
	b.Enrolment = &control.Enrolment{Config: a.config, Quorum: mesh, Reader: reader, Transport: a.links.Transport}
	b.Mesh = &control.Mesh{
		Config: a.config, Migrations: b.Migrations, Nodes: b.Nodes, Pods: b.Pods, Quorum: mesh, Router: a.router, Started: started, Version: a.version,
		RunningDrill: drillService.Running, BGPSessions: podNetwork.BGP.Sessions, NetworkProblems: podNetwork.Problems,
		BackupProblem: a.links.Backups.Problem, ClockOffsets: a.links.Gossip.ClockOffsets,
	}

	p := &parts{
		reader: reader, proposer: proposer, secrets: secretService, images: fetcher, fence: fence, pagers: pagers, restorer: restorer, target: to, moves: moves,
		pageServer: pageServer, standbys: standbys, supervisor: podSupervisor, probes: probes, resumer: resumer, recovery: recoverer,
		stale: stale, cold: cold, topology: measured, faults: injector, drills: drillService, network: podNetwork, backend: b, mover: nil,
		copies:     &copies.Keeper{Store: remover.Copies, Proposer: proposer, TakeStandby: replicas.TakeVolume, Events: a.events},
		placements: workloads.Peers{Node: n.Name, Client: a.links.Peers, PlaceHere: podSupervisor.Place, ListHere: b.Pods.ListPods},
	}
	if a.kubernetes != nil {
		err = a.wireKubernetes(p, from, to, tasks)
	}
	return p, err
}
