package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/task"
)

// leastDisk is what an agent needs to begin, in bytes.
const leastDisk = 32 << 20

// journalFrom is the size from which a disk has room for a journal, which [Lab.CutPower] needs.
const journalFrom = 1 << 30

// CutPower is [Lab.Crash] for a site with its own disk of at least 1 GiB. It also loses the writes that were not synced.
func (l *Lab) CutPower(ctx context.Context, site string) error {
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN
	path, err := l.Path(site, "/var/lib/drover")
	if err != nil {
		return err
	}
	disk, err := os.Open(path)
	if err != nil {
		return err
	}
	if err = l.checkOwnDisk(site, disk); err == nil {
		err = l.plugSite(ctx, site, false) // nobody may hear of the errors that follow
	}
	if err == nil {
		err = unix.IoctlSetPointerInt(int(disk.Fd()), shutdown, noLogFlush)
	}
	if err = errors.Join(err, disk.Close()); err != nil {
		return fmt.Errorf("cutting the power of site %s: %w", site, err)
	}
	return l.Crash(ctx, site)
}

// checkOwnDisk makes sure that a directory is on a site's loop device, and never on a disk of the host.
func (l *Lab) checkOwnDisk(site string, dir *os.File) error {
	var st unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &st); err != nil {
		return err
	}
	image, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/loop/backing_file", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if s, _ := l.Site(site); s.Disk < journalFrom || strings.TrimSpace(string(image)) != l.sitePath(site, "disk.img") {
		return errors.New("it needs a disk of its own with at least 1 GiB, on a loop device")
	}
	return nil
}

func checkDisk(size int64) error {
	if size != 0 && size < leastDisk {
		return fmt.Errorf("disk of %d bytes: want at least %d MiB", size, leastDisk>>20)
	}
	return nil
}

// mountDisk mounts a file system of that size: ext4 in a sparse file at path; where there are no loop devices, in memory.
// The file is the lab's. The device frees itself with the last mount, so it ends with the site's mount namespace.
func mountDisk(path string, size int64, target string) error {
	if err := os.MkdirAll(target, 0o755); err != nil {
		return err
	}
	device, err := makeDisk(path, size)
	if errors.Is(err, errNoLoop) {
		return run(step{"tmpfs", target, "tmpfs", 0, fmt.Sprintf("mode=755,size=%d", size)})
	}
	if err != nil {
		return fmt.Errorf("making a disk: %w", err)
	}
	defer device.Close()
	if err := unix.Mount(device.Name(), target, "ext4", 0, ""); err != nil {
		return fmt.Errorf("mounting %s on %s: %w", device.Name(), target, err)
	}
	if err := os.Remove(filepath.Join(target, "lost+found")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// errNoLoop says that this machine has no loop devices, or no ext4 to put on one.
var errNoLoop = errors.New("no loop devices")

// makeDisk makes the file, and returns the block device that it is. The caller closes it once it is mounted.
func makeDisk(path string, size int64) (*os.File, error) {
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNoLoop, err)
	}
	defer control.Close()
	mkfs, err := exec.LookPath("mkfs.ext4")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNoLoop, err)
	}
	_, err = os.Stat(path)
	made := err == nil // before the site's last boot: what is on it has to outlive that
	image, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	defer image.Close()
	if made {
		return attachFree(control, image)
	}
	if err := image.Truncate(size); err != nil {
		return nil, err
	}
	journal := "-O^has_journal"
	if size >= journalFrom {
		journal = "-Jsize=16"
	}
	// Without room that only root may use: all who write are root.
	if out, err := exec.Command(mkfs, "-q", "-F", "-m", "0", journal, path).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("mkfs.ext4: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return attachFree(control, image)
}

// AttachLoop returns a loop device that is that file. It frees itself when nobody has it open or mounted any more; who calls
// closes what he gets.
func AttachLoop(image *os.File) (*os.File, error) {
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNoLoop, err)
	}
	defer control.Close()
	return attachFree(control, image)
}

// attachFree makes any free loop device of the image.
func attachFree(control, image *os.File) (*os.File, error) {
	const attempts = 32 // others may take the same free device
	for range attempts {
		device, err := attach(control, image)
		if !errors.Is(err, unix.EBUSY) {
			return device, err
		}
	}
	return nil, errors.New("no free loop device")
}

// attach makes a free loop device (loop(4)) of the image.
func attach(control, image *os.File) (*os.File, error) {
	number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNoLoop, err)
	}
	device, err := openLoop(number)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNoLoop, err)
	}
	config := unix.LoopConfig{Fd: uint32(image.Fd())}
	config.Info.Flags = unix.LO_FLAGS_AUTOCLEAR
	copy(config.Info.File_name[:], image.Name())
	if err := unix.IoctlLoopConfigure(int(device.Fd()), &config); err != nil {
		return nil, errors.Join(fmt.Errorf("attaching %s to %s: %w", image.Name(), device.Name(), err), device.Close())
	}
	return device, nil
}

// openLoop opens a loop device, of which a machine without udev may have no node.
func openLoop(number int) (*os.File, error) {
	device, err := os.OpenFile(fmt.Sprintf("/dev/loop%d", number), os.O_RDWR, 0)
	if !errors.Is(err, fs.ErrNotExist) {
		return device, err
	}
	const major = 7 // Documentation/admin-guide/devices.txt
	node := fmt.Sprintf("%s/loop%d", stage, number)
	if err := unix.Mknod(node, unix.S_IFBLK|0o600, int(unix.Mkdev(major, uint32(number)))); err != nil {
		return nil, fmt.Errorf("making %s: %w", node, err)
	}
	return os.OpenFile(node, os.O_RDWR, 0)
}

// loops returns the loop devices that are files below dir, with these.
func loops(dir string) ([]string, error) {
	backing, err := filepath.Glob("/sys/block/loop*/loop/backing_file")
	if err != nil {
		return nil, err
	}
	var found []string
	for _, path := range backing {
		text, err := os.ReadFile(path)
		if err != nil {
			continue // it was detached since
		}
		if file := strings.TrimSpace(string(text)); strings.HasPrefix(file, dir+"/") {
			found = append(found, strings.Split(path, "/")[3]+" of "+file)
		}
	}
	return found, nil
}

// awaitLoops waits until no loop device is a file below dir.
func awaitLoops(ctx context.Context, dir string) error {
	for {
		left, err := loops(dir)
		if err != nil || len(left) == 0 {
			return err
		}
		if late := task.Pause(ctx, 10*time.Millisecond); late != nil {
			return fmt.Errorf("waiting for %s to be detached: %w", strings.Join(left, ", "), late)
		}
	}
}
