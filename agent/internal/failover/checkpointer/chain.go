package checkpointer

import (
	"errors"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/migrate"
)

// Chain is the state shared by a pod's incremental checkpoints. Each checkpoint holds the changes since the previous one.
type Chain struct {
	Files   *filesync.Packer // nil until the first checkpoint
	Last    checkpoint.Checkpoint
	Next    int          // the number of the next generation of files
	Memory  *memsync.Log // nil if each checkpoint has all memory in its images
	Pending bool         // the standby node may not have Last yet
	Chunks  bool         // the standby node accepts file chunks; see migrate.Offer
}

// Undelivered reports whether the standby node may lack the chain's last checkpoint. It returns false for a nil chain.
func (chain *Chain) Undelivered() bool { return chain != nil && chain.Pending }

// FirstUndelivered reports whether the undelivered checkpoint is the first of the chain, which holds the whole pod.
func (chain *Chain) FirstUndelivered() bool { return chain.Undelivered() && chain.Last.Since == "" }

// spaceNeeded returns how many bytes must be free to start the next checkpoint. The first one holds the whole pod. The size of
// a later one is known only once it is written.
func (chain *Chain) spaceNeeded(f migrate.Facts) int64 {
	if chain.Last.Name == "" {
		return f.MemoryBytes + f.UpperBytes
	}
	return chain.imageBytes(f)
}

// imageBytes returns an upper bound on what CRIU writes for each checkpoint.
func (chain *Chain) imageBytes(f migrate.Facts) int64 {
	if chain.Memory != nil && chain.Memory.Omissions.SharedPages {
		return f.Imaged(chain.Memory.Omissions)
	}
	return f.MemoryBytes
}

// Close stops tracking the pod's files and memory. The chain can't be used afterwards.
func (chain *Chain) Close() (err error) {
	if chain.Files != nil {
		err = chain.Files.Close()
	}
	if chain.Memory != nil {
		err = errors.Join(err, chain.Memory.Close())
	}
	return err
}
