package filesync

import (
	"log/slog"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/transfer/freeze"
	"github.com/drover-mesh/drover/agent/internal/transfer/sharing"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Inspector
	driver.Files
	driver.Manifests
	driver.Priority
}

// Syncer packs the files of this node's pods, and applies the files of incoming pods.
type Syncer struct {
	Driver  podDriver
	Freezer *freeze.Freezer
	Quota   *storage.Quota
	Log     *slog.Logger
	Finder  *fileid.Finder
	Sharing *sharing.Volumes

	searches sync.Map // by pod uid; see ShareSearch
}

// Sync flushes an incoming pod's files to disk. Call it before the source's copy is destroyed.
func (s *Syncer) Sync(p state.Pod) error {
	dirs, err := s.Driver.MakeDirs(sharing.WithBorrowed(p))
	if err != nil {
		return err
	}
	return syncDirs(dirs)
}

// NewUpper returns the packer for a move, and starts watching the pod's volumes.
func (s *Syncer) NewUpper(p migrate.Plan) (migrate.Upper, error) {
	if err := s.Sharing.CheckLeftBehind(p.Pod); err != nil { // now that the move is reserved, no other pod can start
		return nil, err
	}
	f := s.NewPacker(p.Pod)
	f.move, f.Legacy = p.ID, !p.Chunks
	// Deduplicate the first generation, and the one that covers the memory rounds. Later ones must predict how long the last takes.
	f.DedupRounds = 2
	if err := f.Watch(slog.LevelInfo); err != nil {
		return nil, err
	}
	return f, nil
}

// NewPacker returns a packer whose first generation contains all files of the pod.
func (s *Syncer) NewPacker(p state.Pod) *Packer {
	return &Packer{syncer: s, pod: p, Last: map[string]volumes.Manifest{}, logs: map[string]logMark{}}
}
