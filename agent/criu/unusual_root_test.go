//go:build root

package criu

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/checkpoint-restore/go-criu/v8/crit/images/fdinfo"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// sprawl gives a process one writable mapping that is larger than all memory. The stacks of many threads do that: the
// kernel grants each piece, and merges them.
func sprawl() error {
	const piece = 256 << 20
	var host unix.Sysinfo_t
	if err := unix.Sysinfo(&host); err != nil {
		return err
	}
	pieces := int((host.Totalram+host.Totalswap)*uint64(host.Unit)/piece) + 2
	all, err := unix.Mmap(-1, 0, pieces*piece, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON)
	for i := 0; i < pieces && err == nil; i++ {
		if err = unix.Mprotect(all[i*piece:][:piece], unix.PROT_READ|unix.PROT_WRITE); err == nil {
			all[i*piece] = 1
		}
	}
	return err
}

func TestMappingThatIsLargerThanAllMemory(t *testing.T) {
	ways(t, func(t *testing.T, from, to *site) {
		c := from.start(t)
		c.tell(t, "sprawl\n")
		to.takeOver(t, from, to.prepare(t, from, from.images(t)), c)
		to.complete(t)
	})
}

// deviceDir and deviceFile belong to a device that every host has.
const (
	deviceDir  = "/sys/devices/system/cpu"
	deviceFile = deviceDir + "/online"
)

// pollDevice keeps them open and polls the file, as every Go program does with a file that it opens there.
func pollDevice() error {
	if _, err := unix.Open(deviceDir, unix.O_DIRECTORY, 0); err != nil {
		return err
	}
	file, err := unix.Open(deviceFile, unix.O_RDONLY, 0)
	if err != nil {
		return err
	}
	poll, err := unix.EpollCreate1(0)
	if err != nil {
		return err
	}
	return unix.EpollCtl(poll, unix.EPOLL_CTL_ADD, file, &unix.EpollEvent{Events: unix.EPOLLPRI})
}

func TestFilesOfADeviceThatOnlyTheOtherHostHas(t *testing.T) {
	from, to := newSites(t)
	c := from.start(t)
	c.tell(t, "poll\n")
	o := to.prepare(t, from, from.images(t))
	missing := 0
	require.NoError(t, changeImage(filepath.Join(o.Images, "files.img"), &fdinfo.FileEntry{}, func(f *fdinfo.FileEntry) edit {
		if !strings.HasPrefix(f.GetReg().GetName(), deviceDir) {
			return kept
		}
		missing++
		f.Reg.Name = new(f.Reg.GetName() + "_of_another_host")
		return changed
	}))
	require.Equal(t, 2, missing)
	to.takeOver(t, from, o, c)
	to.complete(t)
}
