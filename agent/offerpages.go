package agent

import (
	"context"
	"fmt"

	"github.com/drover-mesh/drover/agent/migrate"
)

// muchImaged is from how many bytes on in a pod's images its clients notice them.
const muchImaged = 64 << 20

// offerPages says which of a pod's memory this node takes as pages, and returns how many bytes are left for the images.
func (d destination) offerPages(ctx context.Context, c *check, p migrate.Plan, f migrate.Facts) (images int64, err error) {
	features, err := d.features(ctx)
	if err != nil {
		return 0, err
	}
	if c.offer.NoPages, err = d.noPages(ctx, f); err != nil {
		return 0, err
	}
	c.offer.Omissions = migrate.Omissions{
		SharedPages: features.SharedMemory, HugePages: features.SharedMemory && f.HugePages, SegmentPages: features.Segments && f.SegmentPages,
		LockedPages: features.LazyLocked && f.LockedPages, ForkedPages: features.Forked && f.ForkedPages,
	}
	c.offer.PagedStandbys = c.offer.NoPages == ""
	if s, err := d.checkpoints.Get(f.Standby); err == nil && len(s.Pages) > 0 && c.offer.SegmentPages == f.SegmentPages {
		c.offer.Standby = f.Standby
	}
	if c.offer.NoPages != "" {
		if !p.Terms.Insists { // or else it is refused
			c.warn("the pod stands still until all of its memory has crossed: %s", c.offer.NoPages)
		}
		return f.MemoryBytes, nil
	}
	if images = f.Imaged(c.offer.Omissions); images >= muchImaged {
		c.warn("up to %d MiB of the pod's memory are huge or locked pages, which CRIU copies while it stands still: 1 to 2 s a GiB", images>>20)
	}
	if !c.offer.SharedPages {
		return f.MemoryBytes, nil
	}
	return images, nil
}

// noPages is why a pod's memory can't be restored from pages here, "" if it can.
func (d destination) noPages(ctx context.Context, f migrate.Facts) (string, error) {
	features, err := d.features(ctx)
	if err != nil {
		return "", err
	}
	room, err := d.pagers.room()
	switch {
	case err != nil:
		return "", err
	case !features.Userfaultfd:
		return d.node + " can't restore memory from pages: its kernel has no userfaultfd with events, or its CRIU can't use it", nil
	case f.Unshares != "":
		return f.Unshares, nil
	case room < f.MemoryBytes:
		return fmt.Sprintf("%s has room for %d MiB of pages in %s, and the pod has %d MiB", d.node, room>>20, d.pagers.root, f.MemoryBytes>>20), nil
	}
	return "", nil
}
