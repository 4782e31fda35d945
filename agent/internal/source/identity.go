package source

import (
	"slices"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/identity"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// assessIdentity adds what a move does to the inode and device numbers of a pod's files.
func (s *Source) assessIdentity(p state.Pod, c driver.Layout, f *migrate.Facts) error {
	settings, err := s.Driver.Settings(p)
	if err != nil {
		return err
	}
	onDisk, err := s.Driver.MakeDirs(p)
	if err != nil {
		return err
	}
	inMemory := identity.InMemory(c.Tmpfs)
	open, err := identity.OpenFiles(s.Driver, p, slices.Concat(onDisk, inMemory))
	if err != nil {
		return err
	}
	report, err := identity.Policy(settings.FileIdentity).Assess(open, onDisk, inMemory)
	f.Warnings, f.Uses, f.Numbered = append(f.Warnings, report.Warnings...), append(f.Uses, report.Uses...), report.Images
	return err
}

// tmpfsInodes returns a function that gives the highest inode number to keep in a tmpfs of a frozen pod. It looks at the pod
// only when it is called, which it is not for an empty tmpfs.
func (s *Source) tmpfsInodes(p state.Pod, c driver.Layout) (func(tmpfs string) (uint64, error), error) {
	settings, err := s.Driver.Settings(p)
	find := sync.OnceValues(func() ([]identity.File, error) { return identity.Databases(s.Driver, p, identity.InMemory(c.Tmpfs)) })
	return func(tmpfs string) (uint64, error) {
		databases, err := find()
		return identity.Policy(settings.FileIdentity).Highest(tmpfs, databases), err
	}, err
}
