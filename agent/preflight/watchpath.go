package preflight

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// maxSearched limits the search for watched files in a container. It counts files: a time would refuse a pod for a slow node.
const maxSearched = 2_000_000

// inCRIUSearchPath reports whether CRIU itself searches path for a watched file that it can't open by handle (criu/irmap.c).
func inCRIUSearchPath(path string) bool {
	return slices.ContainsFunc([]string{
		"/etc", "/var/spool", "/var/log", "/usr/share/dbus-1/services", "/usr/share/dbus-1/system-services",
		"/var/lib/polkit-1/localauthority", "/usr/share/polkit-1/actions", "/lib/udev", "/no-such-path",
	}, func(dir string) bool { return within(path, dir) }) || path == "/"
}

// openAll opens watched files by their handles, which CRIU tries first. It returns the files whose path it found, and those
// that need a search.
func (c *container) openAll(watches []watch) (found, wanted map[node]bool) {
	found, wanted = map[node]bool{}, map[node]bool{}
	root, err := unix.Open(fmt.Sprintf("/proc/%d/root", c.Init), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return found, wanted // the process has exited
	}
	defer unix.Close(root)
	for _, w := range watches {
		opened := false
		for _, m := range c.sortedMounts() {
			if m.dev != w.node.dev {
				continue
			}
			path, ok := pathByHandle(root, m, w)
			opened = opened || ok
			if path != "" {
				found[w.node] = true
				break
			}
		}
		// A tmpfs file gets another inode on the target, and CRIU does not search for a file that it could open.
		if !found[w.node] && !(opened && c.any(func(m mount) bool { return m.dev == w.node.dev && m.kind == "tmpfs" })) {
			wanted[w.node] = true
		}
	}
	return found, wanted
}

// pathByHandle opens a file by its handle. ok reports whether that worked. path is "" if no path leads to the file.
func pathByHandle(root int, m mount, w watch) (path string, ok bool) {
	how := unix.OpenHow{Flags: unix.O_RDONLY | unix.O_DIRECTORY | unix.O_NONBLOCK | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT}
	at, err := unix.Openat2(root, m.point, &how)
	if err != nil {
		return "", false
	}
	defer unix.Close(at)
	fd, err := unix.OpenByHandleAt(at, unix.NewFileHandle(w.kind, w.handle), unix.O_PATH|unix.O_CLOEXEC)
	if err != nil {
		return "", false
	}
	defer unix.Close(fd)
	if path, err = os.Readlink(fmt.Sprintf("/proc/self/fd/%d", fd)); err != nil {
		return "", true
	}
	how = unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT}
	again, err := unix.Openat2(root, path, &how)
	if err != nil {
		return "", true
	}
	defer unix.Close(again)
	var st unix.Stat_t
	if err := unix.Fstat(again, &st); err != nil || st.Ino != w.node.ino {
		return "", true
	}
	return path, true
}

// search looks for files in the container's root file system. It checks the directories first, from the top, because they are
// few and most watches are on directories. complete is false if it has stopped at maxSearched.
func (c *container) search(ctx context.Context, wanted map[node]bool) (found map[node]string, complete bool) {
	found = map[node]string{}
	s := search{root: fmt.Sprintf("/proc/%d/root/", c.Init), cancelled: ctx.Err, wanted: wanted, found: found}
	if len(wanted) == 0 {
		return found, true
	}
	dirs := s.directories()
	for _, dir := range dirs {
		if s.over() {
			break
		}
		entries, _ := os.ReadDir(s.root + dir)
		for _, e := range entries {
			if !e.IsDir() {
				_, _ = s.visit(filepath.Join(dir, e.Name()))
			}
		}
	}
	return found, s.visited < maxSearched
}

// search is one search for files.
type search struct {
	root      string
	cancelled func() error
	visited   int
	wanted    map[node]bool
	found     map[node]string
}

func (s *search) over() bool {
	return len(s.found) == len(s.wanted) || s.visited >= maxSearched || s.cancelled() != nil
}

// visit records path if it is one of the wanted files.
func (s *search) visit(path string) (file, error) {
	s.visited++
	f, err := statAt(s.root+path, unix.AT_SYMLINK_NOFOLLOW)
	if n := (node{f.dev, f.ino}); err == nil && s.wanted[n] {
		if _, ok := s.found[n]; !ok {
			s.found[n] = filepath.Join("/", path)
		}
	}
	return f, err
}

// directories visits and lists all directories on the file systems that hold wanted files.
func (s *search) directories() []string {
	devices := map[uint64]bool{}
	for n := range s.wanted {
		devices[n.dev] = true
	}
	var dirs []string
	for next := []string{"."}; len(next) > 0 && !s.over(); next = next[1:] {
		dir := next[0]
		f, err := s.visit(dir)
		if err != nil || !devices[f.dev] && dir != "." { // removed, or on another file system; wanted mounts below that are rare
			continue
		}
		dirs = append(dirs, dir)
		entries, _ := os.ReadDir(s.root + dir)
		for _, e := range entries {
			if e.IsDir() {
				next = append(next, filepath.Join(dir, e.Name()))
			}
		}
	}
	return dirs
}
