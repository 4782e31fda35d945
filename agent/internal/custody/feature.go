package custody

import (
	"context"

	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/custody/copies"
	"github.com/drover-mesh/drover/agent/internal/custody/fencing"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/custody/replica"
	"github.com/drover-mesh/drover/agent/internal/custody/sleepstore"
	"github.com/drover-mesh/drover/agent/internal/custody/teardown"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/transfer"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	Owner    *ownership.Owner
	Fence    *fencing.Enforcer
	Replicas *replica.Store
	Copies   *copies.Store
	Sleepers sleepstore.Store
	Teardown *teardown.Teardown
}

// HostFiles is what this feature needs of the host driver.
type HostFiles interface {
	OwnDirs(uid string, containers []string) ([]driver.Dir, error)
}

// New builds the locks, the fence, and what keeps or removes the data of pods. gated reports whether a pod is being restored, and may not run yet.
func New(
	env feature.Env, stores storage.Stores, files HostFiles, gated func(uid string) bool, m mesh.Feature, carry transfer.Feature, net network.Feature,
) (f Feature, err error) {
	f.Owner = &ownership.Owner{Node: env.Node, Driver: env.Driver, State: m.LastKnown, Waits: m.LastKnown.Waits}
	f.Fence, err = fencing.New(fencing.Config{
		Node: env.Node, Driver: env.Driver, Owner: f.Owner, Leases: m.Quorum, Version: env.Version, Detach: env.Detach, Gated: gated, Log: env.LogFor("fence"),
	})
	if err != nil {
		return f, err
	}
	f.Replicas = &replica.Store{
		Node: env.Node, Driver: env.Driver, Cache: stores.Cache, Checkpoints: stores.Checkpoints, PageReceiver: carry.PageReceiver, Quota: stores.Quota, Log: env.Log,
	}
	f.Copies = &copies.Store{Node: env.Node, OwnDirs: files.OwnDirs}
	f.Sleepers = sleepstore.Store{Node: env.Node, NoSecrets: env.Config.Offline.NoSecrets}
	f.Teardown = &teardown.Teardown{
		Node: env.Node, Events: env.Events, Driver: env.Driver, State: m.Quorum, Cache: stores.Cache, Fence: f.Fence, Flows: net.Flows,
		Pagers: carry.Pagers, Replicas: f.Replicas, Router: net.Router, Copies: f.Copies,
	}

	f.API = []feature.Route{feature.Service(droverv1connect.NewCopiesHandler)(copies.Service{Reader: m.Reader, Proposer: m.Proposer})}
	f.AtStart.First(func(ctx context.Context) {
		if err := f.Fence.Resume(ctx); err != nil { // it is retried, and pods without a failover policy need no fence
			env.Log.Error("taking over the fence of an earlier agent", "err", err)
		}
	})
	f.AtStart.Run(f.Fence.Run)
	// With an older view, the cache would evict the files of pods that exist.
	f.CaughtUp.Run(stores.Quota.Run, func(ctx context.Context) { stores.Cache.Run(ctx, m.Quorum) })
	if !env.Kubernetes {
		keeper := &copies.Keeper{Node: env.Node, Store: f.Copies, Proposer: m.Proposer, TakeStandby: f.Replicas.TakeVolume, Events: env.Events}
		f.CaughtUp.Run(keeper.Run)
	}
	return f, nil
}
