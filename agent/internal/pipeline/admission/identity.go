package admission

import (
	"strings"

	"github.com/drover-mesh/drover/agent/internal/transfer/sharing"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/inodes"
)

// checkIdentity warns if this node can't give the pod's files the inode and device numbers that they have.
func (ck *Checker) checkIdentity(out *findings, p migrate.Plan, f migrate.Facts) error {
	if len(f.Numbered) == 0 {
		return nil
	}
	dirs, err := ck.Driver.Dirs(sharing.WithBorrowed(p.Pod))
	var changed []string
	for _, dir := range dirs {
		device, numbered := f.Numbered[dir.Name]
		if !numbered {
			continue
		}
		if err := inodes.UsableFor(dir.Path); err != nil {
			out.warn("%s can't keep the inode numbers in %s, so a program that remembers them sees other files: %v", ck.Node.Name, dir.Name, err)
			out.offer.Renumbered = append(out.offer.Renumbered, dir.Name)
			continue
		}
		out.offer.KeepsBirths = append(out.offer.KeepsBirths, dir.Name)
		if device != 0 && device != inodes.Device(dir.Path) && p.Source != p.Target { // a local copy is removed first, which frees its device
			changed = append(changed, dir.Name)
		}
	}
	if len(changed) > 0 {
		out.offer.Renumbered = append(out.offer.Renumbered, changed...)
		out.warn("the device number of %s changes, because its loop device is taken on one of the nodes, as it always is when both share a kernel; "+
			"a program that remembers that number sees other files", strings.Join(changed, ", "))
	}
	return err
}
