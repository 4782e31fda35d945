package preflight

import (
	"io/fs"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// maxGhost is the largest deleted file, in bytes, that a process may have open. The dump raises CRIU's own limit to this.
const maxGhost = 1 << 30

// Device numbers (Documentation/admin-guide/devices.txt in the kernel's source).
const (
	majorMemory = 1
	majorTTY    = 4
	majorAux    = 5
	majorMisc   = 10
	majorSerial = 188
	minorTUN    = 200

	majorPTYMaster, majorPTYSlave, majorPTYEnd = 128, 136, 144
)

// checkFile checks an open or mapped file. link is its link in /proc.
func (sc *scanner) checkFile(p *process, f file, path, link string) error {
	switch {
	case f.dev == sc.shmem:
		kind := "memory"
		if strings.HasPrefix(path, "/SYSV") { // the inode number is the segment's ID, which can collide with another file's
			kind = "segment"
		}
		if sc.objects[object{kind, f.ino}] == nil {
			sc.report.Memory += f.size
		}
		sc.addHolder(kind, f.ino, p)
		return nil
	case f.is(unix.S_IFCHR), f.is(unix.S_IFBLK):
		if sc.checkDevice(p, f, path) {
			return nil // already refused, so skip the mount check
		}
	case strings.HasPrefix(path, "/secretmem"):
		sc.refuse(p, "disable secret memory in the program", "it has secret memory (memfd_secret), which CRIU can't read")
		return nil
	case strings.HasPrefix(path, "/dmabuf:"):
		sc.refuse(p, "run it without the GPU", "it uses a GPU")
		return nil
	case isInternal(path):
		return nil
	}
	if _, ok := p.container.mounts[f.mount]; !ok && f.mount != 0 && !p.ownMountNS {
		sc.checkOutside(p, path, link)
		return nil
	}
	deleted := strings.HasSuffix(path, " (deleted)")
	if deleted && f.nlink == 0 && f.size > maxGhost { // criu/files-reg.c, dump_ghost_remap
		sc.refuse(p, "close the file, or restart the container",
			"it has a deleted file of %d MiB open (%s); the limit is %d MiB", f.size>>20, strings.TrimSuffix(path, " (deleted)"), maxGhost>>20)
	}
	if deleted && f.is(unix.S_IFREG) && f.nlink == 0 {
		sc.report.Memory += f.size // it is sent with the memory
	}
	return nil
}

// checkAttributes looks for ACLs and extended attributes among the first files of a tmpfs.
func (sc *scanner) checkAttributes(dir string) {
	left, buffer := 1000, make([]byte, 4096)
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { // the pod may remove files meanwhile
		size, _ := unix.Llistxattr(path, buffer)
		if names := string(buffer[:max(size, 0)]); strings.Contains(names, "user.") || strings.Contains(names, "posix_acl") {
			sc.relies(nil, preserve.TmpfsAttributes)
		}
		if left--; left == 0 {
			return fs.SkipAll
		}
		return nil
	})
}

// isInternal reports whether path is a kernel-internal file that has no mount.
func isInternal(path string) bool {
	return strings.HasPrefix(path, "/anon_hugepage") || strings.HasPrefix(path, "/memfd:") || strings.HasPrefix(path, "/SYSV")
}

// checkOutside refuses a file that is on none of the container's mounts (criu/files-reg.c, dump_one_reg_file).
func (sc *scanner) checkOutside(p *process, path, link string) {
	const mqueueMagic = 0x19800202 // MQUEUE_MAGIC in linux/magic.h
	var st unix.Statfs_t
	if err := unix.Statfs(link, &st); err == nil && st.Type == mqueueMagic {
		sc.refuse(p, "use another kind of queue", "it has the POSIX message queue %s open", path)
		return
	}
	sc.refuse(p, "close the file", "it has a file open that is not in its container: %s", path)
}

// checkDevice refuses devices that CRIU can't dump (criu/files.c, dump_chrdev; criu/tty.c, get_tty_driver), or that a move
// would lose. It reports whether it refused.
func (sc *scanner) checkDevice(p *process, f file, path string) bool {
	major, minor := unix.Major(f.rdev), unix.Minor(f.rdev)
	switch {
	case f.is(unix.S_IFBLK):
	case major == majorMemory && minor != 1 && minor != 2 && minor != 4: // all except /dev/mem, /dev/kmem and /dev/port
		return false
	case major == majorAux && minor <= 2, major >= majorPTYMaster && major < majorPTYEnd: // terminals; the mount check catches those of the host
		sc.relies(p, preserve.Terminals)
		return false
	case major == majorMisc && minor == minorTUN:
		// criu/tun.c restores the device with the network namespace, but drover creates a new namespace on the target.
		sc.refuse(p, "run the tunnel outside the pod", "it has a tunnel open (%s), whose device would be lost", path)
		return true
	case strings.HasPrefix(path, "/dev/nvidia"), strings.HasPrefix(path, "/dev/dri/"), path == "/dev/kfd":
		sc.refuse(p, "run it without the GPU", "it uses a GPU (%s)", path)
		return true
	}
	sc.refuse(p, "run it without the device", "it has the device %s open (%d:%d)", path, major, minor)
	return true
}
