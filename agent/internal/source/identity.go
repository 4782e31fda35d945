package source

import (
	"slices"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/identity"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// identityOf returns a function that reports what a move does to the identity of a pod's files.
func (s *Source) identityOf(p state.Pod, c driver.Layout) (func() (identity.Report, error), error) {
	settings, err := s.Driver.Settings(p)
	if err != nil {
		return nil, err
	}
	onDisk, err := s.Driver.MakeDirs(p)
	inMemory := identity.InMemory(c.Tmpfs)
	return func() (identity.Report, error) {
		open, err := identity.OpenFiles(s.Driver, p, slices.Concat(onDisk, inMemory))
		if err != nil {
			return identity.Report{}, err
		}
		return identity.Policy(settings.FileIdentity).Assess(open, onDisk, inMemory)
	}, err
}

// assessIdentity adds what a move does to the identity of a pod's files.
func (s *Source) assessIdentity(p state.Pod, c driver.Layout, f *migrate.Facts) error {
	assess, err := s.identityOf(p, c)
	if err != nil {
		return err
	}
	r, err := assess()
	f.Harms, f.Warnings, f.Notes = append(f.Harms, r.Harms...), append(f.Warnings, r.Warnings...), append(f.Notes, r.Notes...)
	f.Uses, f.Numbered = append(f.Uses, r.Uses...), r.Images
	return err
}

// manyDescriptors is the number of descriptors from which a search for databases would lengthen the freeze by milliseconds.
const manyDescriptors = 500

// findDatabases returns a function that gives the highest inode number to keep in a tmpfs of a frozen pod. A pod with many
// descriptors is searched now, for the file packer too. Any other is searched when frozen, and not at all for an empty tmpfs.
func (s *Source) findDatabases(p state.Pod, c driver.Layout, descriptors int) (func(tmpfs string) (uint64, error), error) {
	settings, err := s.Driver.Settings(p)
	if err != nil {
		return nil, err
	}
	policy, dirs := identity.Policy(settings.FileIdentity), identity.InMemory(c.Tmpfs)
	find := sync.OnceValues(func() ([]identity.File, error) { return policy.Databases(s.Driver, p, dirs) })
	s.FileSync.ForgetDatabases(p.UID)
	if descriptors >= manyDescriptors {
		onDisk, err := s.Driver.MakeDirs(p)
		if err != nil {
			return nil, err
		}
		dirs = slices.Concat(onDisk, dirs)
		databases, err := find()
		if err != nil {
			return nil, err
		}
		s.FileSync.NoteDatabases(p.UID, databases)
	}
	return func(tmpfs string) (uint64, error) {
		databases, err := find()
		return policy.Highest(tmpfs, databases), err
	}, nil
}
