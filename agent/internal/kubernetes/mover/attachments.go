package mover

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/kube"
)

// maxAttachment is the size limit of one attachment, in bytes.
const maxAttachment = 256 << 20

// Attachments are saved and loaded concurrently, because the pod is frozen meanwhile.
type Attachments []Attachment

// Save writes the attachments of a move to the directory of its images, and returns the names of those files.
func (all Attachments) Save(ctx context.Context, p migrate.Plan, dir string) (names []string, err error) {
	if p.Kubernetes == nil {
		return nil, nil
	}
	saved := make([]bool, len(all))
	var g errgroup.Group
	for i, a := range all {
		g.Go(func() error {
			data, err := a.Save(ctx, *p.Kubernetes)
			if err == nil && len(data) > maxAttachment {
				err = fmt.Errorf("it has %d MiB, and the limit is %d MiB", len(data)>>20, maxAttachment>>20)
			}
			if saved[i] = err == nil && len(data) > 0; saved[i] {
				err = os.WriteFile(filepath.Join(dir, a.Name()), data, 0o600)
			}
			return wrap(err, "saving "+a.Name())
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	for i, a := range all {
		if saved[i] {
			names = append(names, a.Name())
		}
	}
	return names, nil
}

// Load loads the attachments that are among the images in dir.
func (all Attachments) Load(ctx context.Context, m kube.Move, dir string) error {
	var g errgroup.Group
	for _, a := range all {
		g.Go(func() error { return wrap(load(ctx, a, m, filepath.Join(dir, a.Name())), "restoring "+a.Name()) })
	}
	return g.Wait()
}

// Finish finishes all attachments.
func (all Attachments) Finish(ctx context.Context, m kube.Move) (err error) {
	for _, a := range all {
		err = errors.Join(err, wrap(a.Finish(ctx, m), "finishing "+a.Name()))
	}
	return err
}

func load(ctx context.Context, a Attachment, m kube.Move, path string) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.Size() > maxAttachment:
		return fmt.Errorf("it is larger than %d MiB", maxAttachment>>20)
	}
	data, err := bounded.ReadRecord(path)
	if err != nil {
		return err
	}
	return a.Load(ctx, m, data)
}

func wrap(err error, doing string) error {
	if err != nil {
		return fmt.Errorf("%s: %w", doing, err)
	}
	return nil
}
