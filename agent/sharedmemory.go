package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// sharedDir is where in the work directory of a restore CRIU finds the shared memory that its images lack.
const sharedDir = "shared"

// leavesShared says whether shared memory crosses as pages alone: the target can do without images of it, and CRIU here too.
func (h *host) leavesShared(ctx context.Context, p migrate.Plan) (bool, error) {
	if !p.SharedPages {
		return false, nil
	}
	f, err := h.features(ctx)
	return f.SharedMemory, err
}

// apartFrom is from which size on a file in memory or a System V segment crosses by itself, in bytes: those that are smaller are many, and cost little.
const apartFrom = 1 << 20

// crossesApart picks the files in memory that cross as pages. What could be executed doesn't: the kernel refuses that of files that
// somebody else has open for writing, as the target has until the end of the move.
func crossesApart(file fs.FileInfo) bool { return file.Size() >= apartFrom && file.Mode()&0o111 == 0 }

// offerShared gives the restores of a pod the shared memory that their images lack, and the first the files in memory, which they share.
// The store has made all that as it came, so that nothing is copied now. works are their work directories, by container.
func (d destination) offerShared(p migrate.Plan, names []string, works map[string]string) error {
	shared, err := d.sharedOf(p)
	if err != nil {
		return err
	}
	if err := shared.PlaceSegments(d.runtime.IPC(p.Pod.UID)); err != nil {
		return err
	}
	if err := shared.OfferFiles(filepath.Join(works[names[0]], sharedDir), criu.LeftFile); err != nil {
		return err
	}
	for _, container := range names {
		left, err := criu.LeftOut(filepath.Join(d.moveDir(p.ID), "images", container))
		if err != nil {
			return err
		}
		for _, one := range left {
			if err := shared.Offer(filepath.Join(works[container], sharedDir), one.Inode, one.Size, one.Sealed); err != nil {
				return fmt.Errorf("container %s: %w", container, err)
			}
		}
	}
	return nil
}

// places are where a pod that comes will look for memory that it shares; none while it isn't prepared.
func (d destination) places(uid string) (store.Places, error) {
	tmpfs, err := d.runtime.Memory(uid)
	if tmpfs == nil || err != nil {
		return store.Places{}, err
	}
	return store.Places{Tmpfs: tmpfs, IPC: d.runtime.IPC(uid)}, nil
}

// sharedOf is the shared memory of a move whose store is sealed. It stays the stores'. If this agent has not received it, it is made again.
func (d destination) sharedOf(p migrate.Plan) (*store.Shared, error) {
	if m := d.stores.sealed(p.ID); m != nil {
		return m, nil
	}
	places, err := d.places(p.Pod.UID)
	if err != nil {
		return nil, err
	}
	from, err := store.Open(d.pagers.dir(p.Pod.UID))
	if err != nil {
		return nil, err
	}
	m, err := from.Shared(places)
	if err = errors.Join(err, from.Close()); err != nil {
		return nil, err
	}
	d.stores.keep(p.ID, m)
	return m, nil
}

// seal closes the store of a move, which is sealed, and keeps what it has made of shared memory.
func (s *stores) seal(move string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	one := s.open[move]
	delete(s.open, move)
	s.shared[move] = one.Shared()
	return one.Close()
}

func (s *stores) sealed(move string) *store.Shared {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shared[move]
}

func (s *stores) keep(move string, m *store.Shared) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shared[move] = m
}
