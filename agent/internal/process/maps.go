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
	Writable, Shared bool
	Inode            uint64
	Path             string // with \012 for a newline, and " (deleted)" if it is
}

// Mappings lists those of a process. There are hundreds, and a pod stands still meanwhile: so no line makes garbage.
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
			inode, _ := strconv.ParseUint(fields[4], 10, 64) // no file has 0
			all = append(all, Mapping{fields[0], fields[1][1] == 'w', fields[1][3] == 's', inode, strings.TrimSuffix(path, "\n")})
		}
	}
	return all, err
}

// MayStore is storesToFiles of one mapping, in a container with that upper.
func (m Mapping) MayStore(pid int, upper string) bool {
	var fs unix.Statfs_t
	switch {
	case !m.Shared:
		return false
	case unix.Statfs(fmt.Sprintf("/proc/%d/map_files/%s", pid, m.addresses), &fs) != nil:
		return true
	case fs.Type == unix.OVERLAYFS_SUPER_MAGIC && !m.Writable && !strings.HasSuffix(m.Path, " (deleted)") && !strings.Contains(m.Path, `\`):
		// Most programs map files of their image so. One that was opened for writing has been copied to the upper.
		_, err := os.Lstat(filepath.Join(upper, m.Path))
		return !errors.Is(err, os.ErrNotExist)
	}
	return fs.Type != unix.TMPFS_MAGIC && fs.Type != unix.HUGETLBFS_MAGIC
}
