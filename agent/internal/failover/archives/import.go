package archives

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/copies"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

const (
	copyPrefix = string(state.CopyImported) + "-"
	// commitWait is how long unpacked files are kept without a record. A commit takes seconds.
	commitWait = 2 * time.Minute
)

// ImportVolume implements [api.Archives]. The volume gets its record only when all files are on its node's disk. The asked node
// commits it, because a plain node of a strict mesh must not choose where a claim's pods run.
func (s *Service) ImportVolume(ctx context.Context, name, to string, archive io.Reader) (v api.Volume, err error) {
	what, c := "importing volume "+name, state.ImportVolume{Volume: name, Node: cmp.Or(to, s.Node.Name)}
	if err := s.try(ctx, what, c); err != nil {
		return v, err
	}
	var at api.Archives = s
	if c.Node != s.Node.Name {
		at = api.NewPeerClient(s.Peers, s.Node.Name, c.Node)
	}
	if c.Copy, err = at.UnpackVolume(ctx, name, archive); err != nil {
		return v, err
	}
	if err := s.Proposer.Change(ctx, what, c); err != nil {
		return v, err
	}
	return api.Volume{Name: name, Node: c.Node}, copies.AwaitInstalled(ctx, s.Proposer, what, c.Copy, c.Node)
}

// try refuses an import before its archive is sent.
func (s *Service) try(ctx context.Context, what string, c state.ImportVolume) error {
	if err := s.Proposer.Sync(ctx, what); err != nil {
		return err
	}
	c.Copy = copyPrefix + node.NewID()
	v := s.Proposer.View()
	r := v.Gate(c)
	if r.OK {
		_, r = v.Try(c)
	}
	if !r.OK {
		return api.Errorf(api.FailedPrecondition, what, "%s", r.Reason).WithCure(r.Cure)
	}
	return nil
}

// UnpackVolume implements [api.Archives].
func (s *Service) UnpackVolume(ctx context.Context, name string, archive io.Reader) (string, error) {
	what, copyName := "importing volume "+name, copyPrefix+node.NewID()
	if err := s.try(ctx, what, state.ImportVolume{Volume: name, Node: s.Node.Name}); err != nil {
		return "", err
	}
	if err := s.checkPlace(what, name, ""); err != nil {
		return "", err
	}
	err := s.withDraft(func(data string) error {
		err := volumes.ReadTar(ctx, archive, data, func() error { return s.checkSpace(ctx, what, "choose another --node", 0) })
		if refused, ok := errors.AsType[*volumes.RefusedError](err); ok {
			return api.Errorf(api.InvalidArgument, what, "%q %s", refused.Entry, refused.Reason).WithCure("leave that file out of the archive")
		} else if errors.Is(err, volumes.ErrCorrupt) || errors.Is(err, volumes.ErrTooLarge) {
			return api.Errorf(api.InvalidArgument, what, "%w", err).WithCure("give one complete tar, as from drover volume export or tar -C DIR -c .")
		} else if err != nil {
			return err
		}
		draft := filepath.Dir(data)
		if err := cmp.Or(s.checkPlace(what, name, data), volumes.SyncFS(data), os.Chtimes(draft, time.Now(), time.Now())); err != nil {
			return err
		}
		return durable.Rename(draft, s.Node.StatePath(node.CopiesDir, copyName))
	})
	return copyName, describe(what, err)
}

// checkPlace refuses to replace files that the mesh has no record of. Given the unpacked files, it also checks that they fit if the
// volume will be on another disk.
func (s *Service) checkPlace(what, name, unpacked string) error {
	place := filepath.Dir(s.Node.VolumeDir(name))
	err := filepath.WalkDir(place, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			return api.Errorf(api.FailedPrecondition, what, "%s has files in %s, although the mesh has no such volume", s.Node.Name, place).
				WithCure("choose another name, or move those files away")
		}
		return err
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	from, fromErr := disk.Of(s.Node.StateDir)
	to, toErr := disk.Of(place)
	if err := cmp.Or(fromErr, toErr); err != nil || unpacked == "" || from.Device == to.Device {
		return err
	}
	bytes, _, err := disk.Usage(unpacked)
	if err := cmp.Or(err, s.checkDisk(to.Dir, bytes)); err != nil {
		return api.Errorf(api.FailedPrecondition, what, "%w", err).WithCure("choose another --node, or free space there")
	}
	return nil
}

// Run removes the files of imports that were never committed, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	loop := task.Loop{Every: commitWait, Failed: task.LogOnce(s.Log.Warn, "could not remove the files of a failed import")}
	loop.Run(ctx, func(ctx context.Context) error {
		dirs, err := filepath.Glob(s.Node.StatePath(node.CopiesDir, copyPrefix+"*"))
		for _, dir := range dirs {
			if info, gone := os.Stat(dir); gone != nil || time.Since(info.ModTime()) < commitWait {
				continue
			}
			if err := s.Proposer.Sync(ctx, "looking for its record"); err != nil {
				return err
			}
			if _, known := s.Proposer.View().Copy(filepath.Base(dir)); !known {
				err = errors.Join(err, os.RemoveAll(dir))
			}
		}
		return err
	})
}
