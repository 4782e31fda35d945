package coldmove

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/state"
)

// CheckMemoryVolumes returns an error if a move would empty a pod's memory volumes.
func (m *Mover) CheckMemoryVolumes(p state.Pod) error {
	tmpfs, err := m.Driver.MemoryDirs(p)
	if r := m.view().Require(state.LevelCopies, "restarting a pod with its memory volumes"); !r.OK && len(tmpfs) > 1 { // every pod has /dev/shm
		return api.Errorf(api.FailedPrecondition, "moving pod "+p.Name, "%s", r.Reason).WithCure(r.Cure)
	}
	return err
}

// tmpfsToSend returns a pod's /dev/shm and memory volumes, if they have files. An older target would reject them.
func (m *Mover) tmpfsToSend(p state.Pod) (dirs []driver.Dir, err error) {
	if m.view().FeatureLevel() < state.LevelCopies {
		return nil, nil
	}
	tmpfs, err := m.Driver.MemoryDirs(p)
	for _, dir := range fileid.InMemory(tmpfs) {
		files, err := os.ReadDir(dir.Path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a reboot has removed it
			return nil, err
		}
		if len(files) > 0 {
			dirs = append(dirs, dir)
		}
	}
	return dirs, err
}

// tmpfsToReceive mounts those directories, if the source sends any.
func (m *Mover) tmpfsToReceive(p state.Pod, h header) ([]driver.Dir, error) {
	if p.UID == "" {
		return nil, nil
	}
	tmpfs, err := m.Driver.MemoryDirs(p)
	var need int64
	dirs := slices.DeleteFunc(fileid.InMemory(tmpfs), func(dir driver.Dir) bool {
		size, sent := h.Sizes[dir.Name]
		need += clampSize(size)
		return !sent
	})
	if len(dirs) == 0 {
		return nil, err
	}
	if free := node.ReadMemory().Available; need > free {
		return nil, fmt.Errorf("the pod's files in memory need %d MiB, but the host has %d MiB available", need>>20, free>>20)
	}
	_, err = m.Driver.MountMemoryDirs(p)
	return dirs, err
}
