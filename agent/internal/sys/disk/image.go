package disk

import (
	"context"
	"errors"
	"fmt"

	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/volumes"
)

// ErrNoRoom means that files don't fit on the disk under an image.
var ErrNoRoom = errors.New("not enough disk space to keep inode numbers")

// ImageJournal is the most that an image's journal takes.
const ImageJournal = 64 << 20

// CheckImageRoom fails with ErrNoRoom unless the image that dir has, or would get, can grow by that many bytes.
func CheckImageRoom(dir string, bytes int64) error {
	under, err := Of(dir)
	if err != nil {
		return err
	}
	need := bytes + ImageJournal + Reserve
	free, err := Free(under.Dir)
	if err == nil && free < need {
		return fmt.Errorf("%w: copying files to the image of %s needs %d MiB, and %d MiB are free", ErrNoRoom, dir, need>>20, free>>20)
	}
	return err
}

// EnsureImage is [inodes.Ensure], but changes nothing and fails with ErrNoRoom if a copy of the files does not fit.
func EnsureImage(ctx context.Context, dir string, l inodes.Layout) error {
	if done, err := inodes.Matches(dir, l); err != nil || done {
		return err
	}
	size, _, err := Usage(dir)
	if err != nil {
		return err
	}
	if err := CheckImageRoom(dir, size); err != nil {
		return err
	}
	return inodes.Ensure(ctx, dir, l, volumes.Copy)
}
