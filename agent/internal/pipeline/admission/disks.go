package admission

import (
	"context"
	"errors"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// demand is what an incoming pod needs of one file system. Named volumes may have file systems of their own.
type demand struct {
	disk.FileSystem
	need migrate.Usage
}

// spaceForFiles checks that each disk has space for its share of the pod's files, and for that many bytes of layers.
func (ck *Checker) spaceForFiles(ctx context.Context, out *findings, p migrate.Plan, f migrate.Facts, layers int64) error {
	disks, err := ck.disksFor(p.Pod, f, layers)
	if err != nil {
		return err
	}
	cacheDisk, err := disk.Of(ck.Cache.Dir)
	if err != nil {
		return err
	}
	for _, d := range disks {
		if d.Device == cacheDisk.Device { // evicting from the cache frees space only on its own disk
			if d.need.Bytes, err = ck.Cache.Admit(p.Pod.UID, d.need.Bytes); err != nil {
				return err
			}
			if err := ck.spaceInQuota(ctx, out, p, f, d.need.Bytes); err != nil {
				return err
			}
		}
		if err := out.space(d.Dir, d.need.Bytes, d.need.Files, "the pod's files"); err != nil {
			return err
		}
	}
	return nil
}

// spaceInQuota checks that need bytes of an incoming pod, or of its first standby, fit within diskLimit.
func (ck *Checker) spaceInQuota(ctx context.Context, out *findings, p migrate.Plan, f migrate.Facts, need int64) error {
	if ck.Quota.Limit == 0 {
		return nil
	}
	what := "the pod's files"
	if p.ID == node.CaptureID(p.Pod.UID) && p.Source != p.Target {
		if ck.Quota.Exempt(p.Pod) {
			return nil
		}
		stored, _, err := disk.Usage(ck.Node.StatePath(node.ReplicasDir, p.Pod.UID))
		if err != nil {
			return err
		}
		// A standby needs space for its files, the archive that they arrive in, and its memory. Refusing now lets the source
		// choose another node before it captures anything.
		need, what = max(need-stored, 0)+f.UpperBytes+f.MemoryBytes, "the standby"
	}
	err := ck.Quota.Admit(ctx, need, what)
	if over, ok := errors.AsType[*storage.OverLimitError](err); ok {
		out.refuse(over.Fix(), "%v", over)
		return nil
	}
	return err
}

// disksFor returns what a pod needs of each disk. If the source does not report its volumes separately, everything counts
// against the first disk, which holds the layers.
func (ck *Checker) disksFor(p state.Pod, f migrate.Facts, layers int64) ([]demand, error) {
	first, err := disk.Of(ck.Node.StatePath(node.LayersDir))
	if err != nil {
		return nil, err
	}
	all := []demand{{first, migrate.Usage{Bytes: f.UpperBytes + layers, Files: f.UpperFiles}}}
	for _, name := range p.Needs.Volumes {
		volume, ok := f.Volumes[name]
		if !ok {
			continue
		}
		own, err := disk.Of(ck.Node.VolumeDir(name))
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(all, func(d demand) bool { return d.Device == own.Device })
		if i < 0 {
			i, all = len(all), append(all, demand{FileSystem: own})
		}
		bytes, files, err := disk.Usage(ck.Node.VolumeDir(name)) // the existing data is replaced, as when a checkpoint is restored
		if err != nil {
			return nil, err
		}
		all[0].need.Bytes -= volume.Bytes
		all[0].need.Files -= volume.Files
		all[i].need.Bytes += max(volume.Bytes-bytes, 0)
		all[i].need.Files += max(volume.Files-files, 0)
	}
	return all, nil
}
