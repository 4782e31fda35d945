package admission

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/disk"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// demand is what an incoming pod needs of one file system. Named volumes may have file systems of their own.
type demand struct {
	disk.FileSystem
	need migrate.Usage
}

// spaceForFiles looks at each disk for room for what comes to it, of a pod's files and of so many bytes of layers.
func (ck *Checker) spaceForFiles(ctx context.Context, c *findings, p migrate.Plan, f migrate.Facts, layers int64) error {
	disks, err := ck.disksFor(p.Pod, f, layers)
	if err != nil {
		return err
	}
	keeps, err := disk.Of(ck.Cache.Dir)
	if err != nil {
		return err
	}
	for _, d := range disks {
		if d.Device == keeps.Device { // what is removed there makes no room elsewhere
			if d.need.Bytes, err = ck.Cache.Admit(p.Pod.UID, d.need.Bytes); err != nil {
				return err
			}
			if err := ck.spaceInQuota(ctx, c, p, f, d.need.Bytes); err != nil {
				return err
			}
		}
		if err := c.space(d.Dir, d.need.Bytes, d.need.Files, "the pod's files"); err != nil {
			return err
		}
	}
	return nil
}

// spaceInQuota looks whether the diskLimit has room for so many bytes of a pod that comes, or for its first standby.
func (ck *Checker) spaceInQuota(ctx context.Context, c *findings, p migrate.Plan, f migrate.Facts, need int64) error {
	if ck.Quota.Limit == 0 {
		return nil
	}
	what := "the pod's files"
	if p.ID == node.CaptureID(p.Pod.UID) && p.Source != p.Target {
		if ck.Quota.Exempt(p.Pod) {
			return nil
		}
		had, _, err := disk.Usage(ck.Node.StatePath(node.ReplicasDir, p.Pod.UID))
		if err != nil {
			return err
		}
		// Beside the files lies what has brought them, and the memory. Refused now, it goes to another node before anything was captured.
		need, what = max(need-had, 0)+f.UpperBytes+f.MemoryBytes, "the standby"
	}
	err := ck.Quota.Admit(ctx, need, what)
	if over, ok := errors.AsType[*storage.OverLimitError](err); ok {
		c.refuse(over.Fix(), "%v", over)
		return nil
	}
	return err
}

// disksFor are those to which a pod comes. Of a source that doesn't tell its volumes apart all counts for the first, that of the layers.
func (ck *Checker) disksFor(p state.Pod, f migrate.Facts, layers int64) ([]demand, error) {
	first, err := disk.Of(filepath.Join(ck.Node.StateDir, node.LayersDir))
	if err != nil {
		return nil, err
	}
	all := []demand{{first, migrate.Usage{Bytes: f.UpperBytes + layers, Files: f.UpperFiles}}}
	for _, name := range p.Needs.Volumes {
		volume, told := f.Volumes[name]
		if !told {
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
		bytes, files, err := disk.Usage(ck.Node.VolumeDir(name)) // it gives way, as to a checkpoint that is restored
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
