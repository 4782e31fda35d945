package pipeline

import (
	"context"
	"os"
	"strings"

	"github.com/drover-mesh/drover/agent/internal/custody"
	"github.com/drover-mesh/drover/agent/internal/drills"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/pipeline/admission"
	"github.com/drover-mesh/drover/agent/internal/pipeline/restore"
	"github.com/drover-mesh/drover/agent/internal/pipeline/source"
	"github.com/drover-mesh/drover/agent/internal/pipeline/target"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/telemetry"
	"github.com/drover-mesh/drover/agent/internal/transfer"
	"github.com/drover-mesh/drover/agent/internal/transfer/backlog"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	Config   migrate.Config
	Source   *source.Source
	Restorer *restore.Restorer
	Target   *target.Target
	Arrivals *migrate.Arrivals
}

// Host is what the pipeline needs of the host.
type Host struct {
	Stores  storage.Stores
	Kernel  source.KernelReaders
	Backlog *backlog.Reader
	// AwaitDeparture returns when no earlier copy of a pod is being removed here.
	AwaitDeparture func(context.Context, state.Pod) error
	Kubelet        *Kubelet // nil on a plain host
}

// Kubelet is what a Kubernetes node puts in place of a plain host's steps.
type Kubelet struct {
	Attach      func(ctx context.Context, p migrate.Plan, dir string) ([]string, error) // see [source.Source]
	Destination migrate.Destination
}

// New builds both ends. The caller closes Arrivals.
func New(
	env feature.Env, host Host, m mesh.Feature, record telemetry.Feature, carry transfer.Feature, net network.Feature, drill drills.Feature, keep custody.Feature,
) (f Feature) {
	n, stores := env.Node, host.Stores
	f.Config = migrate.Config{
		Node: n.Name, Journals: n.StatePath(node.JournalsDir), Notes: notesOf(n), Ledger: m.Quorum, Leases: cluster.Leases{Quorum: m.Quorum},
		Reach: drill.Reach, ReachPod: drill.Service.Reach, ObserveArrival: record.Tracer.ObserveArrival, Log: env.LogFor("migrate"),
	}
	checker := &admission.Checker{
		Node: n, Driver: env.Driver, Cache: stores.Cache, Checkpoints: stores.Checkpoints, Fence: keep.Fence, Layers: stores.Layers,
		Overlay: env.Config.Overlay, PageReceiver: carry.PageReceiver, Quota: stores.Quota, View: m.Quorum.View, CheckIPv6: net.Router.CheckIPv6,
		Paths: net.Paths,
	}
	f.Restorer = &restore.Restorer{
		Node: n, Driver: env.Driver, Backlog: host.Backlog, Fence: keep.Fence, PageReceiver: carry.PageReceiver, Pagers: carry.Pagers, Router: net.Router, Log: env.Log,
		Sharing: carry.Sharing,
	}
	f.Target = &target.Target{
		Node: n, Driver: env.Driver, Admission: checker, Cache: stores.Cache, Departed: host.AwaitDeparture, Fence: keep.Fence, FileSync: carry.Files,
		Freezer: carry.Freezer, Layers: stores.Layers, Packets: net.Packets, PageReceiver: carry.PageReceiver, Pagers: carry.Pagers,
		Replicas: keep.Replicas, Restorer: f.Restorer, Flows: net.Flows, Router: net.Router, Tasks: env.Tasks, Teardown: keep.Teardown, Log: env.Log,
		Sharing: carry.Sharing, View: m.Quorum.View,
	}
	attach, destination := net.Flows.Save, migrate.Destination(target.WithSleepers{Target: f.Target, Store: keep.Sleepers})
	if k := host.Kubelet; k != nil {
		attach, destination = k.Attach, k.Destination
	}
	f.Source = &source.Source{
		Node: n, Driver: env.Driver, Backlog: host.Backlog, Flags: host.Kernel.Flags, Kernel: host.Kernel.State, Landlocked: host.Kernel.Landlocked,
		FileSync: carry.Files, Finder: carry.Finder, Freezer: carry.Freezer, FrozenCopies: carry.FrozenCopies, MemSync: carry.Memory, Layers: stores.Layers,
		Attach: attach, Flows: net.Flows, Packets: net.Packets, Paths: net.Paths, Router: net.Router, Sharing: carry.Sharing, Teardown: keep.Teardown, Log: env.Log,
	}
	f.Arrivals = migrate.NewArrivals(env.Tasks.Context(), f.Config, destination)

	f.AtStart.First(func(context.Context) {
		if err := f.Arrivals.Recover(); err != nil { // those pods stay as they are, but must not hold up the others
			env.Log.Error("reading the journals of moves", "err", err)
		}
	})
	return f
}

// notesOf returns none if a reboot could not be noticed.
func notesOf(n *node.Node) migrate.Notes {
	boot, err := os.ReadFile(node.BootIDFile)
	if err != nil {
		return migrate.Notes{}
	}
	return migrate.Notes{Dir: n.RunPath(node.NotesDir), Boot: strings.TrimSpace(string(boot))}
}
