package inodes

import (
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	loopControl = "/dev/loop-control"
	loopMajor   = 7 // Documentation/admin-guide/devices.txt

	// Images use a range of minors that losetup never reaches, and for which st_dev still fits in 31 bits.
	firstMinor = 1 << 18
	minors     = 1 << 18
	// probes is how many consecutive minors an image tries. Agents that share a kernel, as in a lab, take one each.
	probes = 64
	// removalTimeout limits the wait for the kernel to remove a device, which takes some grace periods.
	removalTimeout = 10 * time.Second
)

// IsImage reports whether a device number, as in st_dev, is that of an image.
func IsImage(device uint64) bool {
	return unix.Major(device) == loopMajor && unix.Minor(device)-firstMinor < minors
}

// OnImage reports whether a path is on a mounted image.
func OnImage(path string) bool {
	var st unix.Stat_t
	return unix.Stat(path, &st) == nil && IsImage(st.Dev)
}

// minorOf returns the minor that the image of dir gets at an attempt. It depends only on the end of the path, which names the
// pod or the volume and is the same on every host.
func minorOf(dir string, attempt int) uint32 {
	parent := filepath.Dir(dir)
	h := fnv.New32a()
	fmt.Fprint(h, filepath.Base(filepath.Dir(parent)), "/", filepath.Base(parent))
	return firstMinor + (h.Sum32()+uint32(attempt))%minors
}

// Device returns the device number that dir has on an image, or would get now.
func Device(dir string) uint64 {
	var st unix.Stat_t
	if unix.Stat(dir, &st) == nil && IsImage(st.Dev) {
		return st.Dev
	}
	for attempt := range probes {
		minor := minorOf(dir, attempt)
		if _, err := os.Stat(fmt.Sprintf("/sys/block/loop%d/loop", minor)); err != nil { // exists while a file is attached
			return unix.Mkdev(loopMajor, minor)
		}
	}
	return 0
}

// attach attaches an image to the first free loop device of dir. The device is detached when it is closed and unmounted.
func attach(image *os.File, dir string) (*os.File, error) {
	control, err := os.OpenFile(loopControl, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	// Direct I/O keeps the data out of the page cache a second time. Sectors of 512 bytes allow every O_DIRECT alignment.
	config := unix.LoopConfig{Fd: uint32(image.Fd()), Size: 512, Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO}}
	for attempt, deadline := 0, time.Now().Add(removalTimeout); attempt < probes; {
		var loop *os.File
		if loop, err = openLoop(control, minorOf(dir, attempt)); (errors.Is(err, unix.ENXIO) || errors.Is(err, fs.ErrNotExist)) && time.Now().Before(deadline) {
			time.Sleep(5 * time.Millisecond) // a Sweep is removing it, and its number is taken until that has ended
			continue
		} else if err != nil {
			break
		}
		if err = unix.IoctlLoopConfigure(int(loop.Fd()), &config); err == nil {
			return loop, nil
		}
		loop.Close()
		if attempt++; !errors.Is(err, unix.EBUSY) {
			break
		}
	}
	return nil, fmt.Errorf("attaching a loop device: %w", err)
}

// openLoop opens a loop device, which it adds if needed.
func openLoop(control *os.File, minor uint32) (*os.File, error) {
	if err := unix.IoctlSetInt(int(control.Fd()), unix.LOOP_CTL_ADD, int(minor)); err != nil && !errors.Is(err, unix.EEXIST) {
		return nil, err
	}
	return openNode(minor)
}

func openNode(minor uint32) (*os.File, error) {
	path := fmt.Sprint("/dev/loop", minor)
	// Only a devtmpfs gets the node from the kernel; a container's /dev doesn't.
	if err := unix.Mknod(path, unix.S_IFBLK|0o600, int(unix.Mkdev(loopMajor, minor))); err != nil && !errors.Is(err, unix.EEXIST) {
		return nil, err
	}
	return os.OpenFile(path, os.O_RDWR, 0)
}

// Sweep removes the loop devices of images that are no longer mounted. The kernel detaches those, but keeps the empty device.
func Sweep() {
	control, err := os.OpenFile(loopControl, os.O_RDWR, 0)
	if err != nil {
		return
	}
	defer control.Close()
	devices, _ := os.ReadDir("/sys/block")
	for _, d := range devices {
		minor, err := strconv.ParseUint(strings.TrimPrefix(d.Name(), "loop"), 10, 32)
		if err == nil && IsImage(unix.Mkdev(loopMajor, uint32(minor))) {
			_ = unix.IoctlSetInt(int(control.Fd()), unix.LOOP_CTL_REMOVE, int(minor)) // EBUSY if it is in use
		}
	}
}
