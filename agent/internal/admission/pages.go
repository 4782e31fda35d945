package admission

import (
	"context"

	"github.com/drover-mesh/drover/agent/migrate"
)

// muchImaged is from how many bytes on in a pod's images its clients notice them.
const muchImaged = 64 << 20

// offerPages says which of a pod's memory this node takes as pages, and returns how many bytes are left for the images.
func (ck *Checker) offerPages(ctx context.Context, c *findings, p migrate.Plan, f migrate.Facts) (images int64, err error) {
	features, err := ck.Node.Features(ctx)
	if err != nil {
		return 0, err
	}
	if c.offer.NoPages, err = ck.PageReceiver.Unsupported(ctx, f); err != nil {
		return 0, err
	}
	c.offer.Omissions = migrate.Omissions{
		SharedPages: features.SharedMemory, HugePages: features.SharedMemory && f.HugePages, SegmentPages: features.Segments && f.SegmentPages,
		LockedPages: features.LazyLocked && f.LockedPages, ForkedPages: features.Forked && f.ForkedPages,
	}
	c.offer.PagedStandbys = c.offer.NoPages == ""
	if s, err := ck.Checkpoints.Get(f.Standby); err == nil && len(s.Pages) > 0 && c.offer.SegmentPages == f.SegmentPages {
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
