package paging

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// SharedDir is where in the work directory of a restore CRIU finds the shared memory that its images lack.
const SharedDir = "shared"

// OfferShared gives the restores of a pod the shared memory that their images lack, and the first the files in memory, which they share.
// The store has made all that as it came, so that nothing is copied now. works are their work directories, by container.
func (rc *Receiver) OfferShared(p migrate.Plan, names []string, works map[string]string) error {
	shared, err := rc.sharedOf(p)
	if err != nil {
		return err
	}
	if err := shared.PlaceSegments(rc.Driver.IPC(p.Pod.UID)); err != nil {
		return err
	}
	if err := shared.OfferFiles(filepath.Join(works[names[0]], SharedDir), criu.LeftFile); err != nil {
		return err
	}
	for _, container := range names {
		left, err := criu.LeftOut(filepath.Join(rc.Node.MoveDir(p.ID), "images", container))
		if err != nil {
			return err
		}
		for _, one := range left {
			if err := shared.Offer(filepath.Join(works[container], SharedDir), one.Inode, one.Size, one.Sealed); err != nil {
				return fmt.Errorf("container %s: %w", container, err)
			}
		}
	}
	return nil
}

// places are where a pod that comes will look for memory that it shares; none while it isn't prepared.
func (rc *Receiver) places(uid string) (store.Places, error) {
	tmpfs, err := rc.Driver.Tmpfs(uid)
	if tmpfs == nil || err != nil {
		return store.Places{}, err
	}
	return store.Places{Tmpfs: tmpfs, IPC: rc.Driver.IPC(uid)}, nil
}

// sharedOf is the shared memory of a move whose store is sealed. It stays the stores'. If this agent has not received it, it is made again.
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

// seal closes the store of a move, which is sealed, and keeps what it has made of shared memory.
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
