package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
)

// FilesDir is the checkpoint subdirectory with the numbered generations of a pod's files.
const FilesDir = "files"

// MemoryDir is the checkpoint subdirectory with the numbered generation of a pod's memory.
const MemoryDir = "memory"

// ImportCheckpoint imports a checkpoint archive, if it fits within the disk limit.
func (q *Quota) ImportCheckpoint(ctx context.Context, name string, archive io.Reader) (checkpoint.Checkpoint, error) {
	return q.Checkpoints.Import(ctx, name, archive, func(c checkpoint.Checkpoint) error { return q.Admit(ctx, c.Size(), "the checkpoint") })
}

// Generations returns the numbers of a checkpoint's file generations, in ascending order.
func Generations(c checkpoint.Checkpoint) ([]int, error) {
	var all []int
	for _, f := range c.Files {
		if name, ok := strings.CutPrefix(f.Path, FilesDir+"/"); ok {
			n, err := strconv.Atoi(name)
			if err != nil {
				return nil, fmt.Errorf("checkpoint %s has an unexpected file name: %w", c.Name, err)
			}
			all = append(all, n)
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("checkpoint %s has no files", c.Name)
	}
	slices.Sort(all)
	return all, nil
}

// OpenGeneration opens file generation n of a checkpoint.
func OpenGeneration(store *checkpoint.Store, c checkpoint.Checkpoint, n int) (*os.File, error) {
	return os.Open(filepath.Join(store.Dir(c.Name), FilesDir, strconv.Itoa(n)))
}

// CheckpointError converts an error of the checkpoint store to an API error with a suggested fix.
func CheckpointError(what string, err error) error {
	var over *OverLimitError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &over):
		return over.APIError(what)
	case errors.Is(err, checkpoint.ErrNotFound):
		return api.Errorf(api.NotFound, what, "%w", err).WithCure("drover checkpoint ls shows them")
	case errors.Is(err, checkpoint.ErrExists):
		return api.Errorf(api.AlreadyExists, what, "%w", err).WithCure("choose another name with --name, or remove it with drover checkpoint rm")
	case errors.Is(err, checkpoint.ErrFull):
		return api.Errorf(api.FailedPrecondition, what, "%w", err).WithCure("remove old ones with drover checkpoint rm")
	}
	return fmt.Errorf("%s: %w", what, err)
}

// checkpointLayers returns the image layers that checkpoints and standbys need.
func (q *Quota) checkpointLayers() ([]state.Digest, error) {
	names, err := q.Checkpoints.Names()
	var all []state.Digest
	for _, name := range names {
		if c, err := q.Checkpoints.Get(name); err == nil { // an unreadable checkpoint can't be restored, so it needs no layers
			all = append(all, c.Pod.Layers()...)
		}
	}
	return all, err
}
