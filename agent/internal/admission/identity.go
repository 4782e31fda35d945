package admission

import (
	"maps"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/inodes"
)

// checkIdentity warns if this node can't give the pod's files the inode and device numbers that they have.
func (ck *Checker) checkIdentity(out *findings, p migrate.Plan, f migrate.Facts) error {
	if len(f.Numbered) == 0 {
		return nil
	}
	if err := inodes.Usable(); err != nil {
		out.warn("%s can't keep the inode numbers in %s, so SQLite databases there become read-only until they are opened again: %v",
			ck.Node.Name, strings.Join(slices.Sorted(maps.Keys(f.Numbered)), ", "), err)
		return nil
	}
	if p.Source == p.Target { // the pod's present copy is removed first, which frees its devices
		return nil
	}
	dirs, err := ck.Driver.Dirs(p.Pod)
	var changed []string
	for _, dir := range dirs {
		if device := f.Numbered[dir.Name]; device != 0 && device != inodes.Device(dir.Path) {
			changed = append(changed, dir.Name)
		}
	}
	if len(changed) > 0 {
		out.warn("the device number of %s changes, because its loop device is taken on one of the nodes, as it always is when both share a kernel; "+
			"a program that remembers that number sees other files", strings.Join(changed, ", "))
	}
	return err
}
