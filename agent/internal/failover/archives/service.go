// Package archives copies named volumes out of the mesh and into it, as tar.
package archives

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
)

type podDriver interface {
	driver.Inventory
	driver.Freezer
}

// Service implements [api.Archives].
type Service struct {
	Node     *node.Node
	Driver   podDriver
	Files    *filesync.Syncer
	Owner    *ownership.Owner
	Peers    *http.Client
	Probes   driver.Probes
	Proposer *cluster.Proposer
	Quota    *storage.Quota
	Reach    func(ctx context.Context, point string) // called at the points where a test can inject a fault
	Log      *slog.Logger
}

// RemoveDrafts removes what the exports and imports of an earlier agent have left.
func (s *Service) RemoveDrafts(context.Context) {
	if err := disk.EmptyDirs(s.Node.StatePath(node.ArchivesDir)); err != nil {
		s.Log.Error("removing unfinished exports and imports of volumes", "err", err)
	}
}

// withDraft calls do with an empty directory, and removes that and its parent afterwards.
func (s *Service) withDraft(do func(data string) error) error {
	data := s.Node.StatePath(node.ArchivesDir, node.NewID(), "data")
	if err := os.MkdirAll(data, 0o700); err != nil {
		return err
	}
	err := do(data)
	return errors.Join(err, os.RemoveAll(filepath.Dir(data)))
}

// checkSpace fails unless a draft can grow by that many bytes.
func (s *Service) checkSpace(ctx context.Context, what, fix string, bytes int64) error {
	err := s.Quota.Admit(ctx, bytes, "a copy of the volume")
	if err == nil {
		err = s.checkDisk(s.Node.StateDir, bytes)
	}
	if err != nil {
		return api.Errorf(api.FailedPrecondition, what, "%w", err).WithCure(fix + ", or remove some of what drover volume df --node " + s.Node.Name + " shows")
	}
	return nil
}

func (s *Service) checkDisk(dir string, bytes int64) error {
	free, err := disk.Free(dir)
	if err == nil && free-disk.Reserve < bytes {
		return fmt.Errorf("%s has no space for a copy of the volume: %d MiB are free in %s, and %d MiB must stay free", s.Node.Name, free>>20, dir, disk.Reserve>>20)
	}
	return err
}

// describe adds what was being done to an error that does not say it.
func describe(what string, err error) error {
	if known, ok := errors.AsType[*api.Error](err); ok {
		return known
	} else if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}
