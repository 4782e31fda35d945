package preflight

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// isGone reports whether an error from /proc only means that the process or descriptor no longer exists.
func isGone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH)
}

// readLink reads a link in /proc. The kernel returns "permission denied" for a process that is just exiting (proc_pid_readlink
// and proc_ns_readlink, fs/proc); readLink reports it as gone.
func readLink(path string) (string, error) {
	link, err := os.Readlink(path)
	if errors.Is(err, fs.ErrPermission) {
		if _, gone := os.Lstat(path); isGone(gone) {
			return "", gone
		}
	}
	return link, err
}

// status holds the fields of /proc/PID/status (proc_pid_status(5)).
type status map[string]string

func readStatus(pid int) (status, error) {
	return readStatusOf(pid, pid)
}

// readStatusOf reads the status of a thread.
func readStatusOf(pid, tid int) (status, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/status", pid, tid))
	if err != nil {
		return nil, err
	}
	s := status{}
	for line := range bytes.Lines(text) {
		if name, value, ok := strings.Cut(string(line), ":"); ok {
			s[name] = strings.TrimSpace(value)
		}
	}
	if len(s) == 0 {
		return nil, unix.ESRCH // the file is empty while a process exits
	}
	return s, nil
}

func (s status) number(name string) int {
	n, _ := strconv.Atoi(s[name])
	return n
}

// hasCapability reports whether a set, such as CapPrm, has a capability.
func (s status) hasCapability(set string, capability uint) bool {
	bits, _ := strconv.ParseUint(s[set], 16, 64)
	return bits&(1<<capability) != 0
}

// bytes reads a field such as "RssAnon: 12 kB".
func (s status) bytes(name string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSuffix(s[name], " kB"), 10, 64)
	return n << 10
}

// pids reads a field such as NSpid: the process's ID in each PID namespace, outermost first.
func (s status) pids(name string) []int {
	var pids []int
	for _, word := range strings.Fields(s[name]) {
		pid, _ := strconv.Atoi(word)
		pids = append(pids, pid)
	}
	return pids
}

// stat holds fields of /proc/PID/task/TID/stat (proc_pid_stat(5)).
type stat struct {
	name   string
	state  byte
	flags  uint64
	policy int
}

// Indexes of fields in stat, counted from the field after the name.
const (
	statState  = 0
	statFlags  = 6
	statPolicy = 38
)

func readStat(pid, tid int) (stat, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/stat", pid, tid))
	if err != nil {
		return stat{}, err
	}
	begin, end := bytes.IndexByte(text, '('), bytes.LastIndexByte(text, ')')
	if begin < 0 || end < begin {
		return stat{}, unix.ESRCH
	}
	fields := strings.Fields(string(text[end+1:]))
	if len(fields) <= statPolicy {
		return stat{}, fmt.Errorf("/proc/%d/task/%d/stat has only %d fields", pid, tid, len(fields))
	}
	s := stat{name: string(text[begin+1 : end]), state: fields[statState][0]}
	s.flags, _ = strconv.ParseUint(fields[statFlags], 10, 64)
	s.policy, _ = strconv.Atoi(fields[statPolicy])
	return s, nil
}

// numbers lists a directory of /proc whose entries are numbers: threads, descriptors.
func numbers(dir string) ([]int, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	names, err := f.Readdirnames(-1)
	if err != nil {
		return nil, err
	}
	var all []int
	for _, name := range names {
		if n, err := strconv.Atoi(name); err == nil {
			all = append(all, n)
		}
	}
	return all, nil
}

// file is the statx result for an open or mapped file.
type file struct {
	mode       uint16
	nlink      uint32
	size       int64 // bytes allocated on disk
	length     int64 // apparent size, including holes
	block      int64 // block size in bytes; for huge pages, the page size
	dev, rdev  uint64
	ino, mount uint64
}

// statFile stats the target of a link in /proc.
func statFile(link string) (file, error) { return statAt(link, 0) }

// statAt uses cached attributes, so that an unresponsive file server can't block it.
func statAt(link string, flags int) (file, error) {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, link, flags|unix.AT_STATX_DONT_SYNC, unix.STATX_BASIC_STATS|unix.STATX_MNT_ID, &st); err != nil {
		return file{}, &fs.PathError{Op: "statx", Path: link, Err: err}
	}
	return file{
		mode: st.Mode, nlink: st.Nlink, size: int64(st.Blocks) * 512, length: int64(st.Size), block: int64(st.Blksize),
		dev: unix.Mkdev(st.Dev_major, st.Dev_minor), rdev: unix.Mkdev(st.Rdev_major, st.Rdev_minor), ino: st.Ino, mount: st.Mnt_id,
	}, nil
}

func (f file) is(kind uint16) bool { return f.mode&unix.S_IFMT == kind }
