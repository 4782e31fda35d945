package filesync

import (
	"context"
	"io"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/state"
)

// WithMemory returns a syncer that takes the directory with a sleeping pod's memory for one of its own.
func (s *Syncer) WithMemory(path string) *Syncer {
	return &Syncer{Driver: withMemory{s.Driver, path}, Freezer: s.Freezer, Quota: s.Quota, Log: s.Log, Finder: s.Finder, Sharing: s.Sharing}
}

type withMemory struct {
	podDriver
	path string
}

func (d withMemory) MakeDirs(p state.Pod) ([]driver.Dir, error) {
	dirs, err := d.podDriver.MakeDirs(p)
	return append(dirs, driver.Dir{Name: "memory", Path: d.path}), err
}

// NewSleepingUpper is NewUpper for a sleeping pod. numbered is its [migrate.Facts.Numbered], which only its processes could tell.
func (s *Syncer) NewSleepingUpper(p migrate.Plan, numbered map[string]uint64) (migrate.Upper, error) {
	settings, err := s.Driver.Settings(p.Pod)
	if err != nil {
		return nil, err
	}
	dirs, err := s.Driver.MakeDirs(p.Pod)
	if err != nil {
		return nil, err
	}
	packer := s.NewPacker(p.Pod)
	packer.numbered = map[string]*numberedDir{}
	for _, dir := range dirs {
		if _, keeps := numbered[dir.Name]; !keeps {
			continue
		}
		layout, err := inodes.LayoutOf(dir.Path)
		if err != nil {
			return nil, err
		}
		packer.numbered[dir.Name] = &numberedDir{layout: layout, births: fileid.Policy(settings.FileIdentity).KeepsBirths(dir)}
	}
	return sleepingUpper{packer, dirs}, nil
}

// sleepingUpper packs files that no process changes.
type sleepingUpper struct {
	*Packer
	dirs []driver.Dir
}

func (u sleepingUpper) Pack(ctx context.Context, w io.Writer, _ func() func()) error {
	return u.packIdle(ctx, w, u.dirs)
}

func (u sleepingUpper) PackLast(ctx context.Context, w io.Writer, dumped <-chan struct{}) error {
	select {
	case <-dumped:
		return u.packIdle(ctx, w, u.dirs)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
