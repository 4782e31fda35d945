package restore

import (
	"errors"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/paging"
	"github.com/drover-mesh/drover/agent/migrate"
)

// RestoreTmpfs fills some of a pod's in-memory directories from its images and pages, and restores no process.
func (rs *Restorer) RestoreTmpfs(p migrate.Plan, tmpfs map[string]string) error {
	images, shared := filepath.Join(rs.Node.MoveDir(p.ID), "images"), filepath.Join(rs.Node.MoveDir(p.ID), paging.SharedDir)
	history, err := ReadHistory(images)
	if err != nil {
		return err
	}
	first := slices.IndexFunc(history.Containers, func(c driver.ContainerHistory) bool { return c.Live })
	if first < 0 {
		return errors.New("the images have no container")
	}
	if err := disk.EmptyDirs(shared); err != nil {
		return err
	}
	if p.Mode != migrate.StopCopy {
		if err := rs.PageReceiver.OfferFiles(p, shared); err != nil {
			return err
		}
	}
	return criu.UnpackTmpfs(filepath.Join(images, filepath.Base(history.Containers[first].Name)), tmpfs, shared)
}
