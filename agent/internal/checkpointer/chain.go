package checkpointer

import (
	"errors"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/filesync"
	"github.com/drover-mesh/drover/agent/internal/memsync"
	"github.com/drover-mesh/drover/agent/migrate"
)

// Chain is what the checkpoints of a pod have in common that are made one after the other: each has what has changed since the one before.
type Chain struct {
	Files   *filesync.Packer // nil at first
	Last    checkpoint.Checkpoint
	Next    int          // the number of its next generation of files
	Memory  *memsync.Log // nil: all memory is in the images of each
	Pending bool         // the other node may not have the last one
	Chunks  bool         // that node takes them: see migrate.Offer
}

// Undelivered says whether there is a lineage whose last standby the other node may not have.
func (l *Chain) Undelivered() bool { return l != nil && l.Pending }

// FirstUndelivered is owes of the first, which has all of the pod.
func (l *Chain) FirstUndelivered() bool { return l.Undelivered() && l.Last.Since == "" }

// spaceNeeded is how many bytes have to be free for its next checkpoint to begin. The first has all of the pod; how much has changed for a later one
// shows only while that is written.
func (l *Chain) spaceNeeded(f migrate.Facts) int64 {
	if l.Last.Name == "" {
		return f.MemoryBytes + f.UpperBytes
	}
	return l.images(f)
}

// images is how many bytes CRIU writes for each of its checkpoints, at most.
func (l *Chain) images(f migrate.Facts) int64 {
	if l.Memory != nil && l.Memory.Omissions.SharedPages {
		return f.Imaged(l.Memory.Omissions)
	}
	return f.MemoryBytes
}

// Close leaves nothing in the pod. It is of no use any more then.
func (l *Chain) Close() (err error) {
	if l.Files != nil {
		err = l.Files.Close()
	}
	if l.Memory != nil {
		err = errors.Join(err, l.Memory.Close())
	}
	return err
}
