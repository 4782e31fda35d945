package agent

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// A keeping is something that this node keeps, and can look after.
type keeping struct {
	kind, name string
	count      *int                                              // of the report
	verify     func(ctx context.Context) (read int64, err error) // reads all of it from the disk
	mend       func(ctx context.Context) (api.Outcome, string)   // or removes it; if it stays with what can be done
}

// Scrub implements [api.Volumes].
func (b *backend) Scrub(ctx context.Context, _ string, progress func(api.ScrubProgress)) (api.ScrubReport, error) {
	report := api.ScrubReport{Node: b.config.Node, Damaged: []api.Damage{}}
	all, err := b.keepings(&report)
	if err != nil {
		return report, err
	}
	for i, k := range all {
		progress(api.ScrubProgress{Kind: k.kind, Name: k.name, Done: i, Total: len(all), Bytes: report.Bytes})
		read, err := k.verify(ctx)
		report.Bytes += read
		if ctx.Err() != nil {
			return report, context.Cause(ctx)
		}
		if errors.Is(err, volumes.ErrNotFound) || errors.Is(err, checkpoint.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
			continue // removed meanwhile, or a pod has come back for it
		}
		*k.count++
		if err == nil {
			continue
		}
		d := api.Damage{Kind: k.kind, Name: k.name, Reason: strings.TrimPrefix(err.Error(), volumes.ErrCorrupt.Error()+": ")}
		d.Outcome, d.Cure = k.mend(ctx)
		b.pods.log.Warn("something that is kept was damaged", "kind", d.Kind, "name", d.Name, "reason", d.Reason, "outcome", d.Outcome)
		report.Damaged = append(report.Damaged, d)
	}
	return report, nil
}

func (b *backend) keepings(report *api.ScrubReport) (all []keeping, err error) {
	layers, err := b.images.store.Layers()
	if err != nil {
		return nil, err
	}
	for _, layer := range layers {
		all = append(all, keeping{
			"layer", string(layer), &report.Layers,
			func(ctx context.Context) (int64, error) { return b.images.store.Verify(ctx, layer) },
			func(ctx context.Context) (api.Outcome, string) { return b.mendLayer(ctx, layer) },
		})
	}
	left, err := b.pods.kept.list()
	if err != nil {
		return nil, err
	}
	for _, p := range left {
		all = append(all, keeping{
			"kept pod", p.Name, &report.KeptPods,
			func(ctx context.Context) (int64, error) { return b.pods.kept.verify(ctx, p.UID) },
			func(context.Context) (api.Outcome, string) { return ifRemoved(b.pods.kept.drop(p.UID)) },
		})
	}
	replicated, err := b.pods.replicas.replicated()
	if err != nil {
		return nil, err
	}
	for _, p := range replicated {
		all = append(all, keeping{
			"standby", p.Name, &report.Checkpoints,
			func(ctx context.Context) (int64, error) { return b.pods.verifyReplica(ctx, p) },
			func(ctx context.Context) (api.Outcome, string) { return ifRemoved(b.dropStandbys(ctx, p.UID)) },
		})
	}
	names, err := b.pods.checkpoints.Names()
	for _, name := range names {
		k := keeping{
			"checkpoint", name, &report.Checkpoints,
			func(ctx context.Context) (int64, error) { return b.verifyCheckpoint(ctx, name) },
			func(context.Context) (api.Outcome, string) {
				return api.Stays, "drover checkpoint rm " + name + " removes it"
			},
		}
		if c, err := b.pods.checkpoints.Get(name); err == nil && c.Standby {
			k.kind = "standby"
			if c.Node != b.config.Node {
				k.count = new(int) // its replica counts, which outlasts it
			}
			// The next renewal doesn't find it, and sends all anew.
			k.mend = func(ctx context.Context) (api.Outcome, string) { return ifRemoved(b.RemoveCheckpoint(ctx, name)) }
		}
		all = append(all, k)
	}
	return all, err
}

func ifRemoved(err error) (api.Outcome, string) {
	if err != nil {
		return api.Stays, "it can't be removed: " + err.Error()
	}
	return api.Removed, ""
}

func (b *backend) verifyCheckpoint(ctx context.Context, name string) (int64, error) {
	dir := b.pods.checkpoints.Dir(name)
	if err := volumes.DropCache(ctx, dir); err != nil {
		return 0, err
	}
	c, err := b.pods.checkpoints.Get(name)
	if err != nil {
		return 0, err
	}
	err = b.pods.checkpoints.Verify(ctx, name)
	if errors.Is(err, checkpoint.ErrDamaged) {
		err = checkpoint.ErrDamaged // of which one is told anyway
	}
	return c.Size(), err
}

// mendLayer makes a layer whole, of what this node has or of what others have.
func (b *backend) mendLayer(ctx context.Context, layer state.Digest) (api.Outcome, string) {
	var others []volumes.Exporter
	for _, node := range b.images.peers.Nodes() {
		others = append(others, b.images.peers.Exporter(node))
	}
	err := b.images.store.Mend(ctx, layer, others)
	switch {
	case err == nil && b.images.store.Has(layer):
		return api.Mended, ""
	case err == nil:
		return api.Removed, ""
	case errors.Is(err, volumes.ErrFull):
		return api.Stays, err.Error()
	case errors.Is(err, volumes.ErrInUse):
		return api.Stays, "it is in use by " + cmp.Or(strings.Join(b.podsOn(layer), ", "), "a pod that is on its way") + ": move what runs on it away, then scrub again"
	}
	b.pods.log.Warn("a damaged layer can't be mended", "layer", layer, "err", err)
	return api.Stays, "no node has it whole: pull or load " + strings.Join(b.imagesWith(layer), ", ") + " on another node, then scrub again"
}

// podsOn names the pods of this node that stand on a layer.
func (b *backend) podsOn(layer state.Digest) (names []string) {
	for _, p := range b.pods.ledger.View().Pods() {
		if p.Node == b.config.Node && slices.Contains(p.Layers(), layer) {
			names = append(names, "pod "+p.Name)
		}
	}
	return names
}

// imagesWith names the images of this node that have a layer.
func (b *backend) imagesWith(layer state.Digest) (names []string) {
	all, _ := b.images.store.Images() // what can't be read has no name
	for _, i := range all {
		if slices.Contains(i.Layers, layer) {
			names = append(names, i.Name)
		}
	}
	return names
}

// verify reads all that is kept of a pod, as the next move of that pod to here does. It has no digest: what differs crosses then.
func (k *kept) verify(ctx context.Context, uid string) (read int64, err error) {
	dirs, err := filepath.Glob(filepath.Join(k.dir, uid, "*", "*"))
	for _, dir := range dirs {
		if err := volumes.DropCache(ctx, dir); err != nil {
			return read, err
		}
		files, err := volumes.Describe(ctx, dir)
		read += files.Bytes()
		if err != nil {
			return read, err
		}
	}
	return read, err
}
