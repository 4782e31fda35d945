package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// checkPaths checks a unix socket whose file was renamed or linked after bind (configs/criu/unix-vfs-names.patch).
func (sc *scanner) checkPaths(s socket) {
	if s.name == "" || s.name[0] == '@' || s.state == tcpEstablished && s.kind != unix.SOCK_DGRAM {
		return
	}
	e := sc.ends[uint64(s.ino)]
	path, file, ok := e.boundFile()
	if !ok || file.nlink == 0 {
		return
	}
	c := e.process.container
	atName, _ := c.countLinks(s.name, file) // its directory may be gone
	if file.nlink == 1 && (strings.HasSuffix(path, "/"+strings.TrimPrefix(s.name, "./")) && s.name[0] != '/' || atName == 1) {
		return
	}
	sc.relies(e.process, preserve.SocketPaths)
	// If the directory can't be read, CRIU finds out.
	if n, err := c.countLinks(filepath.Dir(path)+"/", file); (err == nil || isGone(err)) && n < int(file.nlink) {
		sc.refuseIfPersistent(e.process, "use a symbolic link instead", "its unix socket %s has a hard link in another directory", strings.TrimSuffix(path, " (deleted)"))
	}
}

// boundFile returns the file that bind has made for a unix socket, and its path in the container.
func (e socketRef) boundFile() (path string, f file, ok bool) {
	const openFile = unix.SIOCPROTOPRIVATE // SIOCUNIXFILE in linux/un.h
	socket, err := e.process.borrow(e.descriptor.fd)
	if err != nil {
		return "", f, false
	}
	defer unix.Close(socket)
	if family, _ := unix.GetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_DOMAIN); family != unix.AF_UNIX { // the descriptor was reused
		return "", f, false
	}
	fd, err := unix.IoctlRetInt(socket, openFile)
	if err != nil {
		return "", f, false
	}
	defer unix.Close(fd)
	link := fmt.Sprint("/proc/self/fd/", fd)
	if path, err = os.Readlink(link); err == nil {
		f, err = statFile(link)
	}
	return path, f, err == nil
}

// countLinks counts the names of a file: at a path in the container, or in that directory if the path ends with a slash.
func (c *container) countLinks(path string, of file) (n int, err error) {
	root, err := unix.Open(fmt.Sprintf("/proc/%d/root", c.Init), unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(root)
	parent, name := filepath.Split(path)
	how := unix.OpenHow{Flags: unix.O_RDONLY | unix.O_DIRECTORY | unix.O_NOATIME | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT}
	fd, err := unix.Openat2(root, parent, &how)
	if err != nil {
		return 0, err
	}
	dir := os.NewFile(uintptr(fd), parent)
	defer dir.Close()
	names := []string{name}
	if name == "" {
		names, err = dir.Readdirnames(-1)
	}
	for _, name := range names {
		var st unix.Stat_t
		if unix.Fstatat(fd, name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil && st.Dev == of.dev && st.Ino == of.ino {
			n++
		}
	}
	return n, err
}
