package criu

import (
	"errors"
	"os"

	"github.com/checkpoint-restore/go-criu/v8/crit/images/mm"
	"golang.org/x/sys/unix"
)

const (
	// memoryPrefix starts the names of the images that hold a process's mappings (criu/image-desc.c).
	memoryPrefix = "mm-"
	// mapDroppable is MAP_DROPPABLE from linux/mman.h. Since Linux 6.11 it can replace MAP_PRIVATE; see mmap(2).
	mapDroppable = 0x08
	mapType      = 0x0f
)

// fixDroppable turns droppable mappings into private ones if this kernel would refuse them. Programs built with glibc
// 2.41 or Go 1.24 use such memory to generate random numbers without a system call. It is idempotent.
func fixDroppable(images string) error {
	probe, err := unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_READ, mapDroppable|unix.MAP_ANONYMOUS)
	if err == nil {
		return unix.Munmap(probe)
	}
	if !errors.Is(err, unix.EINVAL) {
		return err
	}
	return changeImages(images, memoryPrefix, &mm.MmEntry{}, withoutDroppable)
}

func withoutDroppable(m *mm.MmEntry) edit {
	edit := kept
	for _, area := range m.GetVmas() {
		if flags := area.GetFlags(); flags&mapType == mapDroppable {
			area.Flags = new(flags&^mapType | unix.MAP_PRIVATE | unix.MAP_NORESERVE)
			edit = changed
		}
	}
	return edit
}
