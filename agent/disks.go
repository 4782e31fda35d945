package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// A disk is a file system of this host, and what a pod that comes needs of it. Named volumes may have one of their own, all of them or each.
type disk struct {
	dir    string // on it
	device uint64
	need   migrate.Usage
}

// diskOf is that on which a directory is, or would be made.
func diskOf(dir string) (disk, error) {
	var st unix.Stat_t
	err := unix.Stat(dir, &st)
	if errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
		return diskOf(filepath.Dir(dir))
	}
	if err != nil {
		return disk{}, fmt.Errorf("looking for the disk of %s: %w", dir, err)
	}
	return disk{dir: dir, device: st.Dev}, nil
}

// roomForFiles looks at each disk for room for what comes to it, of a pod's files and of so many bytes of layers.
func (h *host) roomForFiles(ctx context.Context, c *check, p migrate.Plan, f migrate.Facts, layers int64) error {
	disks, err := h.disksFor(p.Pod, f, layers)
	if err != nil {
		return err
	}
	keeps, err := diskOf(h.kept.dir)
	if err != nil {
		return err
	}
	for _, d := range disks {
		if d.device == keeps.device { // what is removed there makes no room elsewhere
			if d.need.Bytes, err = h.kept.admit(p.Pod.UID, d.need.Bytes); err != nil {
				return err
			}
			if err := h.roomInQuota(ctx, c, p, f, d.need.Bytes); err != nil {
				return err
			}
		}
		if err := c.room(d.dir, d.need.Bytes, d.need.Files, "the pod's files"); err != nil {
			return err
		}
	}
	return nil
}

// roomInQuota looks whether the diskLimit has room for so many bytes of a pod that comes, or for its first standby.
func (h *host) roomInQuota(ctx context.Context, c *check, p migrate.Plan, f migrate.Facts, need int64) error {
	if h.quota.limit == 0 {
		return nil
	}
	what := "the pod's files"
	if p.ID == captureID(p.Pod.UID) && p.Source != p.Target {
		if h.speaksThrough(p.Pod) {
			return nil
		}
		had, _, err := diskUsage(filepath.Join(h.replicas.dir, p.Pod.UID))
		if err != nil {
			return err
		}
		// Beside the files lies what has brought them, and the memory. Refused now, it goes to another node before anything was captured.
		need, what = max(need-had, 0)+f.UpperBytes+f.MemoryBytes, "the standby"
	}
	err := h.withinLimit(ctx, need, what)
	if over, ok := errors.AsType[*overLimitError](err); ok {
		c.refuse(over.cure(), "%v", over)
		return nil
	}
	return err
}

// disksFor are those to which a pod comes. Of a source that doesn't tell its volumes apart all counts for the first, that of the layers.
func (h *host) disksFor(p state.Pod, f migrate.Facts, layers int64) ([]disk, error) {
	first, err := diskOf(filepath.Join(h.stateDir, volumesDir))
	if err != nil {
		return nil, err
	}
	first.need = migrate.Usage{Bytes: f.UpperBytes + layers, Files: f.UpperFiles}
	all := []disk{first}
	for _, name := range p.Needs.Volumes {
		volume, told := f.Volumes[name]
		if !told {
			continue
		}
		own, err := diskOf(h.namedDir(name))
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(all, func(d disk) bool { return d.device == own.device })
		if i < 0 {
			i, all = len(all), append(all, own)
		}
		bytes, files, err := diskUsage(h.namedDir(name)) // it gives way, as to a checkpoint that is restored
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
