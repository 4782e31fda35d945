package admission

import (
	"context"

	"github.com/drover-mesh/drover/agent/migrate"
)

// largeImageBytes is the image size from which clients notice the longer pause.
const largeImageBytes = 64 << 20

// offerPages records which of a pod's memory this node accepts as pages, and returns how many bytes remain for the images.
func (ck *Checker) offerPages(ctx context.Context, out *findings, p migrate.Plan, f migrate.Facts) (images int64, err error) {
	features, err := ck.Node.Features(ctx)
	if err != nil {
		return 0, err
	}
	if out.offer.NoPages, err = ck.PageReceiver.Unsupported(ctx, f); err != nil {
		return 0, err
	}
	out.offer.Omissions = migrate.Omissions{
		SharedPages: features.SharedMemory, HugePages: features.SharedMemory && f.HugePages, SegmentPages: features.Segments && f.SegmentPages,
		LockedPages: features.LazyLocked && f.LockedPages, ForkedPages: features.Forked && f.ForkedPages,
	}
	out.offer.PagedStandbys = out.offer.NoPages == ""
	if s, err := ck.Checkpoints.Get(f.Standby); err == nil && len(s.Pages) > 0 && out.offer.SegmentPages == f.SegmentPages {
		out.offer.Standby = f.Standby
	}
	if out.offer.NoPages != "" {
		if !p.Terms.Insists { // otherwise the move is refused
			out.warn("the pod is paused until all of its memory is sent: %s", out.offer.NoPages)
		}
		return f.MemoryBytes, nil
	}
	if images = f.Imaged(out.offer.Omissions); images >= largeImageBytes {
		out.warn("up to %d MiB of the pod's memory are huge or locked pages, which CRIU copies while the pod is paused: 1 to 2 s per GiB", images>>20)
	}
	if !out.offer.SharedPages {
		return f.MemoryBytes, nil
	}
	return images, nil
}
