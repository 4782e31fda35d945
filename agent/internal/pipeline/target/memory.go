package target

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// preloadPages fills the page store of an incoming pod from its standby on this node.
func (tr *Target) preloadPages(ctx context.Context, p migrate.Plan) error {
	if p.Standby == "" {
		return nil
	}
	if err := tr.Replicas.Advance(ctx, p.Standby); err != nil {
		return err
	}
	return tr.PageReceiver.Preload(p, func(s *store.Store) error { return tr.Replicas.LoadMemory(ctx, p.Pod.UID, p.Standby, s) })
}

// Image implements [migrate.Destination].
func (tr *Target) Image(ctx context.Context, p migrate.Plan, name string, r io.Reader) (migrate.File, error) {
	f, err := os.OpenFile(filepath.Join(tr.Node.MoveDir(p.ID), "images", name), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return migrate.File{}, err
	}
	size, digest, err := tr.PageReceiver.UnpackImage(ctx, p, &disk.Writer{File: f, Reserve: disk.Reserve}, r)
	if err = errors.Join(err, f.Close()); err != nil {
		return migrate.File{}, err
	}
	if err := tr.Flows.ImageArrived(p, name, f.Name()); err != nil {
		return migrate.File{}, err
	}
	tr.Packets.ImageArrived(p, name, f.Name())
	tr.Restorer.ImageArrived(ctx, p, name, f.Name())
	return migrate.File{Name: name, Size: size, Digest: memsync.SHA256Digest(digest)}, nil
}

// Paging implements [migrate.Destination]. It returns at once if the move has already sent all pages.
func (tr *Target) Paging(ctx context.Context, p migrate.Plan) error {
	if why := tr.Teardown.Failure(p.Pod.UID); why != "" { // the pod has already failed
		return fmt.Errorf("%w: %s", migrate.ErrBereft, why)
	}
	return tr.Pagers.FetchAll(ctx, p)
}

// LoadStandby fills the page store for a pod that is restored from a standby.
func (tr *Target) LoadStandby(ctx context.Context, p migrate.Plan, c checkpoint.Checkpoint) error {
	var sum migrate.Sum
	if err := json.Unmarshal(c.Pages, &sum); err != nil {
		return err
	}
	return tr.PageReceiver.Load(ctx, p, sum, func(s *store.Store) error { return tr.Replicas.LoadMemory(ctx, p.Pod.UID, c.Name, s) })
}

// Pages implements [migrate.Destination].
func (tr *Target) Pages(ctx context.Context, p migrate.Plan, r io.Reader) error {
	return tr.PageReceiver.Receive(ctx, p, r)
}

// Seal implements [migrate.Destination].
func (tr *Target) Seal(ctx context.Context, p migrate.Plan, sum migrate.Sum) error {
	return tr.PageReceiver.Seal(ctx, p, sum)
}
