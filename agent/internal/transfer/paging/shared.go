package paging

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// SharedDir is the subdirectory of a restore's work directory where CRIU finds the shared memory that its images omit.
const SharedDir = "shared"

// OfferShared gives each container's restore the shared memory that its images omit. The first container also gets the pod's
// tmpfs files. The store built these as the pages arrived, so nothing is copied now. workDirs has the restore work directory of
// each container.
func (rc *Receiver) OfferShared(p migrate.Plan, names []string, workDirs map[string]string) error {
	shared, err := rc.sharedOf(p)
	if err != nil {
		return err
	}
	if err := shared.PlaceSegments(rc.Driver.IPC(p.Pod.UID)); err != nil {
		return err
	}
	if err := shared.OfferFiles(filepath.Join(workDirs[names[0]], SharedDir), criu.LeftFile); err != nil {
		return err
	}
	for _, container := range names {
		omitted, err := criu.LeftOut(filepath.Join(rc.Node.MoveDir(p.ID), "images", container))
		if err != nil {
			return err
		}
		for _, one := range omitted {
			if err := shared.Offer(filepath.Join(workDirs[container], SharedDir), one.Inode, one.Size, one.Sealed); err != nil {
				return fmt.Errorf("container %s: %w", container, err)
			}
		}
	}
	return nil
}

// OfferFiles is OfferShared for the tmpfs files alone.
func (rc *Receiver) OfferFiles(p migrate.Plan, dir string) error {
	shared, err := rc.sharedOf(p)
	if err != nil {
		return err
	}
	return shared.OfferFiles(dir, criu.LeftFile)
}

// places returns where an incoming pod will look for its shared memory. It is empty until the pod is prepared.
func (rc *Receiver) places(uid string) (store.Places, error) {
	tmpfs, err := rc.Driver.Tmpfs(uid)
	if tmpfs == nil || err != nil {
		return store.Places{}, err
	}
	return store.Places{Tmpfs: tmpfs, IPC: rc.Driver.IPC(uid)}, nil
}

// sharedOf returns the shared memory of a move whose store is sealed; the receiver keeps owning it. After an agent restart it
// is rebuilt from the store.
func (rc *Receiver) sharedOf(p migrate.Plan) (*store.Shared, error) {
	if m := rc.sealed(p.ID); m != nil {
		return m, nil
	}
	places, err := rc.places(p.Pod.UID)
	if err != nil {
		return nil, err
	}
	from, err := store.Open(rc.Pagers.Dir(p.Pod.UID))
	if err != nil {
		return nil, err
	}
	m, err := from.Shared(places)
	if err = errors.Join(err, from.Close()); err != nil {
		return nil, err
	}
	rc.keep(p.ID, m)
	return m, nil
}

// seal closes the sealed store of a move, and keeps its shared memory.
func (rc *Receiver) seal(move string) error {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	one := rc.open[move]
	delete(rc.open, move)
	rc.shared[move] = one.Shared()
	return one.Close()
}

func (rc *Receiver) sealed(move string) *store.Shared {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.shared[move]
}

func (rc *Receiver) keep(move string, m *store.Shared) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.shared[move] = m
}
