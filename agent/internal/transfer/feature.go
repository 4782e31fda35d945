package transfer

import (
	"context"

	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/measure"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/internal/transfer/freeze"
	"github.com/drover-mesh/drover/agent/internal/transfer/images"
	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/internal/transfer/paging"
	"github.com/drover-mesh/drover/agent/internal/transfer/sharing"
	"github.com/drover-mesh/drover/agent/internal/trust"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	Images       *images.Fetcher
	ImagePeers   images.Peers
	Freezer      *freeze.Freezer
	Finder       *fileid.Finder
	Sharing      *sharing.Volumes
	Files        *filesync.Syncer
	Memory       *memsync.Syncer
	FrozenCopies *memsync.FrozenCopies
	Pagers       *paging.Pagers
	PageReceiver *paging.Receiver
}

// New builds the senders and receivers of images, files and memory.
func New(env feature.Env, stores storage.Stores, m mesh.Feature, keys trust.Feature, measured measure.Feature) (f Feature, err error) {
	f.Pagers, err = paging.NewPagers(paging.Config{
		Store: env.Config.PageStore, Detach: env.Detach, State: m.Quorum, Transport: m.Transport, Tasks: env.Tasks, Log: env.LogFor("pager"),
	})
	if err != nil {
		return f, err
	}
	f.PageReceiver = paging.NewReceiver(env.Node, env.Driver, f.Pagers)
	f.Freezer = &freeze.Freezer{Driver: env.Driver, Log: env.Log}
	f.Memory = &memsync.Syncer{Node: env.Node, Driver: env.Driver, Freezer: f.Freezer, Pagers: f.Pagers, Log: env.Log}
	f.FrozenCopies, f.Finder = new(memsync.FrozenCopies), new(fileid.Finder)
	f.Sharing = &sharing.Volumes{State: m.Quorum, Cgroups: env.Driver}
	f.Files = &filesync.Syncer{Driver: env.Driver, Finder: f.Finder, Freezer: f.Freezer, Quota: stores.Quota, Sharing: f.Sharing, Log: env.Log}
	f.ImagePeers = images.MeshPeers{Members: m.Members, Transport: m.Transport, Client: m.Peers}
	names := &cluster.Proposer{State: m.LastKnown, Log: env.Log} // an offline node knows its feature level only from the saved state
	f.Images = images.NewFetcher(env.Node.Name, stores.Layers, f.ImagePeers, names, m.Trust.Trusts, keys.Secrets.PullSecrets, env.Config.Registries, env.LogFor("images"))

	f.AtStart.Run(func(ctx context.Context) { f.Images.RunPrefetch(ctx, m.Quorum, m.Readiness, measured.Measurer) })
	return f, nil
}
