package vmflags

import (
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// sample describes how to create a mapping with a given flag.
type sample struct {
	name          string
	flags, advice int // of mmap(2) and madvise(2)
}

const (
	private      = unix.MAP_PRIVATE
	droppable    = 0x08 // MAP_DROPPABLE of linux/mman.h
	guardInstall = 102  // MADV_GUARD_INSTALL
)

// prove creates a mapping for each flag that a restore sets, and checks that the flag is reported correctly. The meaning of the
// bits is not a stable kernel interface.
func (r *Reader) prove() error {
	if _, err := r.list(math.MaxInt32); err == nil {
		return errors.New("this kernel lists those of all processes at once (before Linux 6.1)")
	}
	for _, s := range []sample{
		{"rd", private, 0}, {"gd", private | unix.MAP_GROWSDOWN, 0}, {"lo", private | unix.MAP_LOCKED, 0}, {"dp", droppable, 0},
		{"sr", private, unix.MADV_SEQUENTIAL}, {"rr", private, unix.MADV_RANDOM}, {"dc", private, unix.MADV_DONTFORK},
		{"dd", private, unix.MADV_DONTDUMP}, {"mg", private, unix.MADV_MERGEABLE}, {"wf", private, unix.MADV_WIPEONFORK},
		{"hg", private, unix.MADV_HUGEPAGE}, {"nh", private, unix.MADV_NOHUGEPAGE},
	} {
		if err := r.try(s); err != nil && !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
	}
	if r.try(sample{"gu", private, guardInstall}) != nil {
		r.assumed |= maybeGuard
	}
	_, err := r.Of(os.Getpid()) // checks the mappings that every process has
	return err
}

// try checks that the flag of a sample is reported. It returns errors.ErrUnsupported if the kernel can't create such a mapping.
func (r *Reader) try(s sample) error {
	page, err := unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, s.flags|unix.MAP_ANONYMOUS)
	if err != nil {
		return errors.ErrUnsupported
	}
	defer unix.Munmap(page) //nolint:errcheck // never fails for all of a mapping of ours
	if unix.Madvise(page, s.advice) != nil {
		return errors.ErrUnsupported
	}
	all, err := r.list(os.Getpid())
	if err != nil {
		return err
	}
	at := uint64(uintptr(unsafe.Pointer(&page[0])))
	i := slices.IndexFunc(all, func(m mapping) bool { return m.start <= at && at < m.end })
	if i < 0 {
		return errors.New("a mapping is missing")
	}
	names, err := appendNames(nil, all[i].flags)
	if err == nil && !strings.Contains(string(names), s.name) {
		err = fmt.Errorf("a mapping with the flag %s is said to have%s", s.name, names)
	}
	return err
}
