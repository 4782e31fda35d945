package filesync

import (
	"log/slog"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/freeze"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Inspector
	driver.Files
	driver.Priority
}

// Syncer packs the files of this node's pods, and applies the files of pods that come here.
type Syncer struct {
	Driver  podDriver
	Freezer *freeze.Freezer
	Quota   *storage.Quota
	Log     *slog.Logger
}

// Sync makes the files that came with a pod as durable as they were where it came from, before the copy there is destroyed.
func (s *Syncer) Sync(p state.Pod) error {
	trees, err := s.Driver.MakeDirs(p)
	if err != nil {
		return err
	}
	return syncDirs(trees)
}

// NewUpper implements [migrate.Source].
func (s *Syncer) NewUpper(p migrate.Plan) (migrate.Upper, error) {
	f := s.NewPacker(p.Pod)
	f.Legacy = !p.Chunks
	f.DedupRounds = 2 // the first, and one for all the time of the memory's rounds. What later ones take has to tell what the last will
	if err := f.Watch(slog.LevelInfo); err != nil {
		return nil, err
	}
	return f, nil
}

func (s *Syncer) NewPacker(p state.Pod) *Packer {
	return &Packer{syncer: s, pod: p, Last: map[string]volumes.Manifest{}, logs: map[string]logMark{}}
}
