package process

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Mapping is a line of proc_pid_maps(5) that has a path.
type Mapping struct {
	addresses        string // 7f00-7f01
	offset           string
	Writable, Shared bool
	Executable       bool
	Device           string // 08:01
	Inode            uint64
	Path             string // a newline appears as \012, and a deleted file ends in " (deleted)"
}

// Mappings lists the file mappings of a process. It allocates nothing per line, because there are hundreds of lines and the pod
// is frozen meanwhile.
func Mappings(pid int) ([]Mapping, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	maps := string(data)
	all := make([]Mapping, 0, strings.Count(maps, "\n"))
	for line := range strings.Lines(maps) {
		var fields [5]string // 7f00-7f01 rw-s 00000000 08:01 42    /var/lib/file
		for i := range fields {
			fields[i], line, _ = strings.Cut(line, " ")
		}
		if path := strings.TrimLeft(line, " "); strings.HasPrefix(path, "/") {
			inode, _ := strconv.ParseUint(fields[4], 10, 64) // 0 on error, which matches no file
			all = append(all, Mapping{fields[0], fields[2], fields[1][1] == 'w', fields[1][3] == 's', fields[1][2] == 'x', fields[3], inode, strings.TrimSuffix(path, "\n")})
		}
	}
	return all, err
}

// Position returns where the mapping starts in memory, and in its file.
func (m Mapping) Position() (address, offset uint64) {
	first, _, _ := strings.Cut(m.addresses, "-")
	address, _ = strconv.ParseUint(first, 16, 64) // the kernel has printed both
	offset, _ = strconv.ParseUint(m.offset, 16, 64)
	return address, offset
}

// Link returns the link in /proc to the mapped file. Unlike in maps, its addresses have no leading zeros.
func (m Mapping) Link(pid int) string {
	start, end, _ := strings.Cut(m.addresses, "-")
	return fmt.Sprintf("/proc/%d/map_files/%s-%s", pid, strings.TrimLeft(start, "0"), strings.TrimLeft(end, "0"))
}

// MayStore reports whether the process can modify a file on disk through this mapping, now or after an mprotect. upper is the
// overlay upper directory of its container.
func (m Mapping) MayStore(pid int, upper string) bool {
	var fs unix.Statfs_t
	switch {
	case !m.Shared:
		return false
	case unix.Statfs(m.Link(pid), &fs) != nil:
		return true
	case fs.Type == unix.OVERLAYFS_SUPER_MAGIC && !m.Writable && !strings.HasSuffix(m.Path, " (deleted)") && !strings.Contains(m.Path, `\`):
		// Most programs map image files this way. A file that was opened for writing has been copied up.
		_, err := os.Lstat(filepath.Join(upper, m.Path))
		return !errors.Is(err, os.ErrNotExist)
	}
	return fs.Type != unix.TMPFS_MAGIC && fs.Type != unix.HUGETLBFS_MAGIC
}
