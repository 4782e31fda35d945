package source

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/internal/transfer/filelock"
	"github.com/drover-mesh/drover/agent/internal/transfer/sharing"
	"github.com/drover-mesh/drover/agent/internal/transfer/subpath"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/preflight"
	"github.com/drover-mesh/drover/internal/runc"
	"github.com/drover-mesh/drover/state"
)

// fileInspector finds what CRIU does not keep of a pod's files: their identity, the locks of mappings, and the sources of mounts.
type fileInspector struct {
	policy           fileid.Policy
	onDisk, inMemory []driver.Dir
	subPaths         []runc.SubPath
	open             func() ([]fileid.File, error)   // searches once, for all callers
	stop             context.CancelFunc              // ends that search
	locks            func() (filelock.Report, error) // nil if no mapping can hold a lock
}

// fileReport is what a fileInspector has found. Harms and Uses include those of the locks and mounts.
type fileReport struct {
	fileid.Report
	locks  filelock.Report
	mounts subpath.Report
}

// newFileInspector discards what earlier moves, checkpoints and standbys have found in the pod's memory.
func (s *Source) newFileInspector(ctx context.Context, p state.Pod, c driver.Layout, locks func() (filelock.Report, error)) (*fileInspector, error) {
	settings, settingsErr := s.Driver.Settings(p)
	onDisk, err := s.Driver.MakeDirs(sharing.WithBorrowed(p))
	i := &fileInspector{policy: fileid.Policy(settings.FileIdentity), onDisk: onDisk, inMemory: fileid.InMemory(c.Tmpfs), subPaths: c.SubPaths, locks: locks}
	s.Finder.Forget(p.UID)
	ctx, i.stop = context.WithCancel(context.WithoutCancel(ctx)) // a dump outlasts the call that prepares it
	i.open = sync.OnceValues(func() ([]fileid.File, error) { return s.openFiles(ctx, p, i) })
	return i, errors.Join(settingsErr, err)
}

func (s *Source) openFiles(ctx context.Context, p state.Pod, i *fileInspector) ([]fileid.File, error) {
	return s.Finder.OpenFiles(ctx, s.Driver, p, slices.Concat(i.onDisk, i.inMemory))
}

// frozenFileInspector prepares to inspect a pod in its pause. That has time to search for locks only if a mapped file is locked now.
func (s *Source) frozenFileInspector(ctx context.Context, p state.Pod, c driver.Layout, found preflight.Report) (*fileInspector, error) {
	i, err := s.newFileInspector(ctx, p, c, nil)
	if err != nil {
		return nil, err
	}
	if _, err := s.openFiles(ctx, p, i); err != nil { // searches the memory while the pod still runs; the Finder keeps the answers
		return nil, err
	}
	if finder := s.lockFinder(p); found.MapsFiles {
		if locked, err := finder.Any(); err != nil {
			return nil, err
		} else if locked {
			i.locks = finder.Frozen
		}
	}
	return i, nil
}

func (s *Source) lockFinder(p state.Pod) filelock.Finder {
	return filelock.Finder{Cgroups: s.Driver, Pod: p, Kernel: s.Kernel}
}

func (i *fileInspector) inspect(ctx context.Context) (r fileReport, err error) {
	defer context.AfterFunc(ctx, i.stop)()
	open, err := i.open()
	if err != nil {
		return r, err
	}
	if r.Report, err = i.policy.Assess(open, i.onDisk, i.inMemory); err != nil {
		return r, err
	}
	if r.mounts, err = subpath.Find(i.subPaths); err == nil && i.locks != nil {
		r.locks, err = i.locks()
	}
	r.Harms, r.Uses = slices.Concat(r.Harms, r.locks.Harms, r.mounts.Harms), slices.Concat(r.Uses, r.locks.Uses, r.mounts.Uses)
	return r, err
}

// highestInode returns the highest inode number to keep in a tmpfs.
func (i *fileInspector) highestInode(tmpfs string) (uint64, error) {
	open, err := i.open()
	return i.policy.Highest(tmpfs, open), err
}

// save writes the images of a frozen pod. It returns the names of those that belong to no container.
func (r fileReport) save(images string) (names []string, err error) {
	saved, err := r.mounts.Save(images)
	if saved {
		names = []string{subpath.Image}
	}
	return names, errors.Join(err, r.locks.Save(images))
}

// addFileFacts adds what a move does to a pod's files.
func (s *Source) addFileFacts(ctx context.Context, p state.Pod, c driver.Layout, found preflight.Report, f *migrate.Facts) error {
	var locks func() (filelock.Report, error)
	if found.MapsFiles {
		locks = s.lockFinder(p).Running
	}
	i, err := s.newFileInspector(ctx, p, c, locks)
	if err != nil {
		return err
	}
	r, err := i.inspect(ctx)
	f.Harms, f.Warnings, f.Notes = append(f.Harms, r.Harms...), append(f.Warnings, r.Warnings...), slices.Concat(f.Notes, r.Notes, r.locks.Notes)
	f.Uses, f.Numbered = append(f.Uses, r.Uses...), r.Images
	return err
}
