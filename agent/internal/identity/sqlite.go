package identity

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// See "The Database Header" and "The Lock-Byte Page" in https://sqlite.org/fileformat.html.
const (
	sqliteMagic = "SQLite format 3\x00"
	sqlitePage  = 512     // the smallest page size
	sqliteLocks = 1 << 30 // the offset of the 512 bytes that it locks
)

// isSQLite recognizes a database by its header. One that is still empty, or encrypted, has none, so the name counts too.
func isSQLite(link, path string, size int64) bool {
	switch ext := filepath.Ext(path); {
	case size%sqlitePage != 0:
		return false
	case ext == ".sqlite", ext == ".sqlite3", ext == ".db3":
		return true
	case size == 0:
		return ext == ".db"
	}
	// The pod may have reused the descriptor for a pipe or a device. O_PATH holds the file without opening it.
	held, err := unix.Open(link, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(held)
	var st unix.Stat_t
	if unix.Fstat(held, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return false
	}
	f, err := os.OpenFile(fmt.Sprint("/proc/self/fd/", held), os.O_RDONLY|unix.O_NONBLOCK|unix.O_NOATIME, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	var header [len(sqliteMagic)]byte
	_, err = f.ReadAt(header[:], 0)
	return err == nil && string(header[:]) == sqliteMagic
}

// descriptor is what /proc shows of a process's open file.
type descriptor struct {
	pid   int
	path  string
	flags int64
	lock  string // the first, as in /proc/locks
	size  int64
	mode  uint32
}

// openedBySQLite recognizes an empty or encrypted database by how it is used. SQLite holds a lock during a transaction, and
// always in WAL mode. Otherwise there is only O_NOFOLLOW, which it has used since 3.31, so the name or a library must agree.
func (d descriptor) openedBySQLite() bool {
	if lock := strings.Fields(d.lock); len(lock) >= 2 { // it ends with the first and the last byte
		last, _ := strconv.Atoi(lock[len(lock)-1]) // or EOF
		first, _ := strconv.Atoi(lock[len(lock)-2])
		return first >= sqliteLocks && last >= first && last < sqliteLocks+sqlitePage
	}
	journal := slices.ContainsFunc([]string{"-journal", "-wal", "-shm"}, func(suffix string) bool { return strings.HasSuffix(d.path, suffix) })
	switch {
	case d.flags&unix.O_NOFOLLOW == 0 || d.size%sqlitePage != 0 || journal:
		return false
	case filepath.Ext(d.path) == ".db":
		return true
	case d.mode&0o077 == 0 || filepath.Dir(d.path) == "/dev/shm": // temporary files and shm_open(3) use that flag too
		return false
	case d.size == 0:
		return hasLibrary(d.pid, "sqlite", "sqlcipher")
	}
	return hasLibrary(d.pid, "sqlcipher")
}

// hasLibrary reports whether a process runs code from a file whose path contains one of the words.
func hasLibrary(pid int, words ...string) bool {
	maps, _ := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid)) // none if it has exited
	for line := range strings.Lines(string(maps)) {
		if strings.Contains(line, " r-xp ") && slices.ContainsFunc(words, func(word string) bool { return strings.Contains(line, word) }) {
			return true
		}
	}
	return false
}
