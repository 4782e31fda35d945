package scrub

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/custody/replica"
	"github.com/drover-mesh/drover/agent/internal/failover/checkpointer"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/transfer/images"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// Scrubber verifies everything that this node stores, and repairs or removes what is damaged.
type Scrubber struct {
	Node         *node.Node
	State        cluster.State
	Cache        *storage.Cache
	Checkpointer *checkpointer.Checkpointer
	Checkpoints  *checkpoint.Store
	Layers       *volumes.Store
	Peers        images.Peers
	Replicas     *replica.Store
	Log          *slog.Logger
}

// item is something that this node stores and can verify.
type item struct {
	kind, name string
	count      *int                                              // the report's counter for this kind
	verify     func(ctx context.Context) (read int64, err error) // reads all of it from disk
	repair     func(ctx context.Context) (api.Outcome, string)   // repairs or removes it; if it can't, the string says what to do
}

// Scrub verifies every stored item, repairs what it can, and reports the damage.
func (sc *Scrubber) Scrub(ctx context.Context, _ string, progress func(api.ScrubProgress)) (api.ScrubReport, error) {
	report := api.ScrubReport{Node: sc.Node.Name, Damaged: []api.Damage{}}
	all, err := sc.items(&report)
	if err != nil {
		return report, err
	}
	for i, it := range all {
		progress(api.ScrubProgress{Kind: it.kind, Name: it.name, Done: i, Total: len(all), Bytes: report.Bytes})
		read, err := it.verify(ctx)
		report.Bytes += read
		if ctx.Err() != nil {
			return report, context.Cause(ctx)
		}
		if errors.Is(err, volumes.ErrNotFound) || errors.Is(err, checkpoint.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
			continue // it was removed meanwhile, or its pod has returned and taken it
		}
		*it.count++
		if err == nil {
			continue
		}
		d := api.Damage{Kind: it.kind, Name: it.name, Reason: strings.TrimPrefix(err.Error(), volumes.ErrCorrupt.Error()+": ")}
		d.Outcome, d.Cure = it.repair(ctx)
		sc.Log.Warn("found damaged data", "kind", d.Kind, "name", d.Name, "reason", d.Reason, "outcome", d.Outcome)
		report.Damaged = append(report.Damaged, d)
	}
	return report, nil
}

// items lists this node's layers, cached pods, replicas and checkpoints.
func (sc *Scrubber) items(report *api.ScrubReport) (all []item, err error) {
	layers, err := sc.Layers.Layers()
	if err != nil {
		return nil, err
	}
	for _, layer := range layers {
		all = append(all, item{
			"layer", string(layer), &report.Layers,
			func(ctx context.Context) (int64, error) { return sc.Layers.Verify(ctx, layer) },
			func(ctx context.Context) (api.Outcome, string) { return sc.repairLayer(ctx, layer) },
		})
	}
	cached, err := sc.Cache.List()
	if err != nil {
		return nil, err
	}
	for _, p := range cached {
		all = append(all, item{
			"kept pod", p.Name, &report.KeptPods,
			func(ctx context.Context) (int64, error) { return sc.Cache.Verify(ctx, p.UID) },
			func(context.Context) (api.Outcome, string) { return removalOutcome(sc.Cache.Remove(p.UID)) },
		})
	}
	replicated, err := sc.Replicas.Pods()
	if err != nil {
		return nil, err
	}
	for _, p := range replicated {
		all = append(all, item{
			"standby", p.Name, &report.Checkpoints,
			func(ctx context.Context) (int64, error) { return sc.verifyReplica(ctx, p) },
			func(ctx context.Context) (api.Outcome, string) { return removalOutcome(sc.dropStandbys(ctx, p.UID)) },
		})
	}
	names, err := sc.Checkpoints.Names()
	for _, name := range names {
		it := item{
			"checkpoint", name, &report.Checkpoints,
			func(ctx context.Context) (int64, error) { return sc.verifyCheckpoint(ctx, name) },
			func(context.Context) (api.Outcome, string) {
				return api.Stays, "drover checkpoint rm " + name + " removes it"
			},
		}
		if c, err := sc.Checkpoints.Get(name); err == nil && c.Standby {
			it.kind = "standby"
			if c.Node != sc.Node.Name {
				it.count = new(int) // it is counted once, as its replica
			}
			// The next renewal finds it missing, and sends a full standby.
			it.repair = func(ctx context.Context) (api.Outcome, string) {
				return removalOutcome(sc.Checkpointer.Remove(ctx, name))
			}
		}
		all = append(all, it)
	}
	return all, err
}

func removalOutcome(err error) (api.Outcome, string) {
	if err != nil {
		return api.Stays, "it can't be removed: " + err.Error()
	}
	return api.Removed, ""
}

func (sc *Scrubber) verifyCheckpoint(ctx context.Context, name string) (int64, error) {
	dir := sc.Checkpoints.Dir(name)
	if err := volumes.DropCache(ctx, dir); err != nil {
		return 0, err
	}
	c, err := sc.Checkpoints.Get(name)
	if err != nil {
		return 0, err
	}
	err = sc.Checkpoints.Verify(ctx, name)
	if errors.Is(err, checkpoint.ErrDamaged) {
		err = checkpoint.ErrDamaged // the report already names the checkpoint
	}
	return c.Size(), err
}

// repairLayer repairs a layer from this node's copy or from a peer's.
func (sc *Scrubber) repairLayer(ctx context.Context, layer state.Digest) (api.Outcome, string) {
	var others []volumes.Exporter
	for _, node := range sc.Peers.Nodes() {
		others = append(others, sc.Peers.Exporter(node))
	}
	err := sc.Layers.Mend(ctx, layer, others)
	switch {
	case err == nil && sc.Layers.Has(layer):
		return api.Mended, ""
	case err == nil:
		return api.Removed, ""
	case errors.Is(err, volumes.ErrFull):
		return api.Stays, err.Error()
	case errors.Is(err, volumes.ErrInUse):
		users := cmp.Or(strings.Join(sc.podsOn(layer), ", "), "an incoming pod")
		return api.Stays, "it is in use by " + users + ": move the pods that use it to another node, then scrub again"
	}
	sc.Log.Warn("could not repair a damaged layer", "layer", layer, "err", err)
	return api.Stays, "no node has an intact copy: pull or load " + strings.Join(sc.imagesWith(layer), ", ") + " on another node, then scrub again"
}

// podsOn lists this node's pods that use a layer.
func (sc *Scrubber) podsOn(layer state.Digest) (names []string) {
	for _, p := range sc.State.View().Pods() {
		if p.Node == sc.Node.Name && slices.Contains(p.Layers(), layer) {
			names = append(names, "pod "+p.Name)
		}
	}
	return names
}

// imagesWith lists this node's images that contain a layer.
func (sc *Scrubber) imagesWith(layer state.Digest) (names []string) {
	all, _ := sc.Layers.Images() // the names are only a hint
	for _, i := range all {
		if slices.Contains(i.Layers, layer) {
			names = append(names, i.Name)
		}
	}
	return names
}

// dropStandbys removes a pod's standbys and its replica. The next renewal then sends a full standby.
func (sc *Scrubber) dropStandbys(ctx context.Context, uid string) error {
	all, err := sc.Checkpoints.List()
	if err != nil {
		return err
	}
	for _, c := range all {
		if !c.Standby || c.Pod.UID != uid {
			continue
		}
		if err := sc.Checkpointer.Remove(ctx, c.Name); err != nil && !errors.Is(err, checkpoint.ErrNotFound) {
			return err
		}
	}
	return sc.Replicas.Remove(uid)
}
