package filesync

import (
	"context"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/sharing"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/volumes"
)

// chooseNumbered finds the directories that must keep their inode numbers from this generation on. It runs for each generation,
// because a pod can open a database at any time.
func (p *Packer) chooseNumbered(ctx context.Context, dirs []driver.Dir, frozen bool) error {
	dirs = slices.DeleteFunc(slices.Clone(dirs), func(dir driver.Dir) bool { return p.numbered[dir.Name] != nil })
	if len(dirs) == 0 {
		return nil
	}
	if p.numbered == nil {
		settings, err := p.syncer.Driver.Settings(p.pod)
		if err != nil {
			return err
		}
		p.policy, p.numbered = fileid.Policy(settings.FileIdentity), map[string]*numberedDir{}
	}
	search := p.syncer.sharedSearch(p.pod.UID)
	if search == nil || !frozen {
		search = func() ([]fileid.File, error) {
			return p.syncer.Finder.Databases(ctx, p.syncer.Driver, p.pod, dirs, p.policy)
		}
	}
	open, err := search()
	if err != nil {
		return err
	}
	borrowed, err := p.numberedByBorrowers(ctx)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		births, wanted := borrowed[dir.Path]
		if !wanted && !p.policy.Keeps(dir, open) {
			continue
		}
		layout, err := inodes.LayoutOf(dir.Path)
		if err != nil {
			return err
		}
		p.numbered[dir.Name] = &numberedDir{layout: layout, births: births || p.policy.KeepsBirths(dir)}
	}
	return nil
}

// numberedByBorrowers returns the paths of the volumes whose inode numbers other pods rely on, and whether birth times count too.
func (p *Packer) numberedByBorrowers(ctx context.Context) (map[string]bool, error) {
	births := map[string]bool{}
	if p.move == "" { // they are no part of a checkpoint
		return births, nil
	}
	for _, other := range p.syncer.Sharing.Borrowers(p.pod) {
		settings, err := p.syncer.Driver.Settings(other)
		if err != nil {
			return nil, err
		}
		dirs, err := p.syncer.Driver.Dirs(sharing.WithBorrowed(other))
		if err != nil {
			return nil, err
		}
		policy := fileid.Policy(settings.FileIdentity)
		open, err := p.syncer.Finder.Databases(ctx, p.syncer.Driver, other, dirs, policy)
		if err != nil {
			return nil, err
		}
		for _, dir := range dirs {
			if policy.Keeps(dir, open) {
				births[dir.Path] = births[dir.Path] || policy.KeepsBirths(dir)
			}
		}
	}
	return births, nil
}

// ShareSearch lets the generations of a frozen pod use the dump's search for open files instead of their own, until done is called.
func (s *Syncer) ShareSearch(uid string, search func() ([]fileid.File, error)) (done func()) {
	s.searches.Store(uid, search)
	return func() { s.searches.Delete(uid) }
}

func (s *Syncer) sharedSearch(uid string) func() ([]fileid.File, error) {
	stored, _ := s.searches.Load(uid)
	search, _ := stored.(func() ([]fileid.File, error))
	return search
}

// numberedDir is a directory whose inode numbers are sent.
type numberedDir struct {
	layout inodes.Layout
	births bool // birth times are sent too
	begun  bool // a generation has had the numbers of all files
}

// describe adds the numbers to the next generation of a directory. n is nil for other directories.
func (n *numberedDir) describe(s *section, hints *volumes.Hints, last volumes.Manifest) {
	if n == nil {
		return
	}
	s.Inodes, hints.KeepInodes, hints.KeepBirths = &n.layout, true, n.births
	if !n.begun {
		last.Doubt(time.Time{})
		hints.Open, n.begun = nil, true
	}
}

// Number puts a directory of an incoming pod on an image, on which its files can get their inode numbers back. Where that is
// not possible it does nothing; preflight has warned of that.
func Number(ctx context.Context, dir string, l inodes.Layout) error {
	if inodes.UsableFor(dir) != nil {
		return nil
	}
	return disk.EnsureImage(ctx, dir, l)
}
