// Package fileid finds the open files whose inode and device numbers a pod may rely on, decides which of its directories keep
// their inode numbers in a move, and reports on the rest.
package fileid

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/state"
)

// File is a regular file that a process of a pod has open, in one of the directories that move with the pod.
type File struct {
	Who      string     // the process and its container
	Path     string     // in the container
	Dir      driver.Dir // that holds it
	Inode    uint64
	SQLite   bool // an SQLite database that is open for writing, or locked for reading
	ReadOnly bool
	Locked   bool
	Log      bool // it is open only for appending
	Deleted  bool
	Leased   bool // for writing
}

// program returns the finding for a program that is known to compare the file's identity, or "".
func (f File) program() preserve.Finding {
	switch name := filepath.Base(f.Path); {
	case f.Leased:
		return preserve.WriteLease
	case f.SQLite:
		return preserve.SQLite
	case f.Deleted:
	case name == "dovecot.index.log", name == "dovecot.list.index.log":
		return preserve.Dovecot
	case name == "write.lock" && f.Locked:
		return preserve.BirthTime
	case f.servedBySamba():
		return preserve.Samba
	}
	return ""
}

// servedBySamba tells a client's file from Samba's own logs, databases and lock files.
func (f File) servedBySamba() bool {
	own := f.Log || slices.Contains([]string{".tdb", ".ldb", ".pid"}, filepath.Ext(f.Path)) || filepath.Base(filepath.Dir(f.Path)) == "msg.lock"
	return strings.HasPrefix(f.Who, "smbd") && !own
}

// OpenFiles lists the files that a pod has open in dirs. It leaves out files of the image that the pod has not changed.
func (f *Finder) OpenFiles(ctx context.Context, cgroups process.Cgroups, p state.Pod, dirs []driver.Dir) ([]File, error) {
	return (&scan{finder: f, pod: p, dirs: dirs}).run(ctx, cgroups)
}

// Databases is OpenFiles for SQLite databases only, which is faster. It returns none if the policy does not depend on them.
func (f *Finder) Databases(ctx context.Context, cgroups process.Cgroups, p state.Pod, dirs []driver.Dir, policy Policy) ([]File, error) {
	if policy == Off || policy == Keep {
		return nil, nil
	}
	found, err := (&scan{finder: f, pod: p, dirs: dirs, onlySQLite: true}).run(ctx, cgroups)
	return slices.DeleteFunc(found, func(file File) bool { return !file.SQLite }), err
}

type scan struct {
	finder     *Finder
	pod        state.Pod
	dirs       []driver.Dir
	onlySQLite bool
	mounts     map[string][]*mountinfo.Info // by container
	found      []File
	seen       map[use]bool
	candidates []candidate // of the current process
	positions  []int       // of those in found
}

// use is one way in which a file is open. Servers with many processes have each many times.
type use struct {
	device, inode uint64
	flags         int64
	locked        bool
}

func (s *scan) run(ctx context.Context, cgroups process.Cgroups) ([]File, error) {
	s.mounts, s.seen = map[string][]*mountinfo.Info{}, map[use]bool{}
	err := process.Each(cgroups, s.pod, func(container string, pid int) error { return s.addProcess(ctx, container, pid) })
	return s.found, err
}

func (s *scan) addProcess(ctx context.Context, container string, pid int) error {
	s.candidates, s.positions = nil, nil
	fds, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return err
	}
	for _, fd := range fds {
		if err := s.add(container, pid, fd.Name()); err != nil && !errors.Is(err, fs.ErrNotExist) { // closed meanwhile
			return err
		}
	}
	connected, err := s.finder.connected(ctx, pid, s.candidates)
	for i, is := range connected {
		s.found[s.positions[i]].SQLite = is
	}
	return err
}

func (s *scan) add(container string, pid int, fd string) error {
	link := fmt.Sprintf("/proc/%d/fd/%s", pid, fd)
	var st unix.Stat_t
	if unix.Stat(link, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG || s.onlySQLite && st.Size%sqlitePage != 0 {
		return nil
	}
	info, err := os.ReadFile(fmt.Sprintf("/proc/%d/fdinfo/%s", pid, fd))
	if err != nil {
		return err
	}
	flags, _ := strconv.ParseInt(field(info, "flags"), 8, 64)
	u := use{st.Dev, st.Ino, flags, field(info, "lock") != ""}
	if s.seen[u] {
		return nil
	}
	s.seen[u] = true
	file := File{Inode: st.Ino, Locked: u.locked, Log: flags&(unix.O_ACCMODE|unix.O_APPEND) == unix.O_WRONLY|unix.O_APPEND, Deleted: st.Nlink == 0}
	if file.Path, err = os.Readlink(link); err != nil {
		return nil //nolint:nilerr // closed meanwhile, or its path is too long for a dump
	}
	file.Path = strings.TrimSuffix(file.Path, " (deleted)")
	leased := bytes.Contains(info, []byte(" LEASE ")) // opening the file would break the lease
	file.Leased = bytes.Contains(info, []byte(" ACTIVE    WRITE "))
	file.ReadOnly = flags&unix.O_ACCMODE == unix.O_RDONLY
	mount, err := s.mount(container, pid, field(info, "mnt_id"))
	if mount == nil {
		return err
	}
	if file.Dir = s.holder(container, mount, file, &st); file.Dir.Name == "" {
		return nil
	}
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	if err != nil {
		return err
	}
	file.Who = fmt.Sprintf("%s in container %s", bytes.TrimSpace(name), container)
	database := no
	inPlace := flags&(unix.O_ACCMODE|unix.O_APPEND) == unix.O_RDWR // SQLite overwrites pages, which O_APPEND would prevent
	if (inPlace || file.ReadOnly && file.Locked) && !file.Deleted && !leased {
		if database, err = (descriptor{link: link, path: file.Path, lock: field(info, "lock"), size: st.Size}).isSQLite(); err != nil {
			return fmt.Errorf("reading %s: %w", file.Path, err)
		}
	}
	if file.SQLite = database == yes; database == maybe && !s.isJournal(file) {
		s.seen[u] = false // the connection may belong to another descriptor
		s.candidates, s.positions = append(s.candidates, candidate{s.pod.UID, link, file.Path, u}), append(s.positions, len(s.found))
	}
	s.found = append(s.found, file)
	return nil
}

// isJournal reports whether a file is named like the journal of another open file. That saves a search of the memory.
func (s *scan) isJournal(file File) bool {
	database := databaseOf(file.Path)
	return database != "" && slices.ContainsFunc(s.found, func(f File) bool { return f.Path == database && f.Dir.Name == file.Dir.Name })
}

// field returns the value of the first line "name: value" of proc_pid_fdinfo(5).
func field(info []byte, name string) string {
	for line := range strings.Lines(string(info)) {
		if value, ok := strings.CutPrefix(line, name+":"); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// mount returns a container's mount with that ID, or nil.
func (s *scan) mount(container string, pid int, id string) (*mountinfo.Info, error) {
	if s.mounts[container] == nil {
		table, err := os.Open(fmt.Sprintf("/proc/%d/mountinfo", pid))
		if errors.Is(err, unix.EINVAL) { // the process is exiting
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		defer table.Close()
		if s.mounts[container], err = mountinfo.GetMountsFromReader(table, nil); err != nil {
			return nil, err
		}
	}
	if at := slices.IndexFunc(s.mounts[container], func(m *mountinfo.Info) bool { return strconv.Itoa(m.ID) == id }); at >= 0 {
		return s.mounts[container][at], nil
	}
	return nil, nil
}

// holder returns the directory that holds a file, or the zero Dir.
func (s *scan) holder(container string, m *mountinfo.Info, file File, st *unix.Stat_t) driver.Dir {
	for _, dir := range s.dirs {
		var here unix.Stat_t
		switch {
		case dir.IsRoot():
			// With a read-only root, each VOLUME of the image is bind-mounted onto itself.
			inRoot := m.Mountpoint == "/" || m.FSType == "overlay" && m.Root == m.Mountpoint
			if inRoot && dir.Name == driver.RootPrefix+container && (file.Deleted || unix.Lstat(dir.Path+file.Path, &here) == nil) {
				return dir
			}
		case unix.Stat(dir.Path, &here) != nil || here.Dev != st.Dev:
		case file.Deleted || holds(dir.Path, filepath.Join(m.Root, strings.TrimPrefix(file.Path, m.Mountpoint)), st.Ino):
			return dir
		}
	}
	return driver.Dir{}
}

// holds reports whether dir holds a file, given the file's path from the root of their file system.
func holds(dir, path string, inode uint64) bool {
	for more := true; more; {
		_, path, more = strings.Cut(path, "/")
		var st unix.Stat_t
		if more && unix.Lstat(filepath.Join(dir, path), &st) == nil && st.Ino == inode {
			return true
		}
	}
	return false
}
