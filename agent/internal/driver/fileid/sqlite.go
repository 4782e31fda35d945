package fileid

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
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

// descriptor is what /proc shows of a process's open file.
type descriptor struct {
	link string // in /proc/PID/fd
	path string
	lock string // the first, as in /proc/locks
	size int64
}

// verdict says whether a file is an SQLite database.
type verdict int

const (
	no    verdict = iota
	maybe         // it is empty or encrypted, so only its process can tell: see [Finder.connected]
	yes
)

// isSQLite recognizes a database by its name, its lock or its header.
func (d descriptor) isSQLite() (verdict, error) {
	switch ext := filepath.Ext(d.path); {
	case d.size%sqlitePage != 0:
		return no, nil
	case ext == ".sqlite", ext == ".sqlite3", ext == ".db3", ext == ".db" && d.size == 0, d.hasSQLiteLock():
		return yes, nil
	}
	page, err := d.firstPage()
	switch {
	case bytes.HasPrefix(page, []byte(sqliteMagic)):
		return yes, nil
	case d.lock == "" && (d.size == 0 || looksEncrypted(page)):
		return maybe, nil
	}
	return no, err
}

// databaseOf returns the database beside which SQLite would keep a file of this name, or "".
func databaseOf(journal string) string {
	for _, suffix := range []string{"-journal", "-wal", "-shm"} {
		if database, ok := strings.CutSuffix(journal, suffix); ok {
			return database
		}
	}
	return ""
}

// hasSQLiteLock recognizes the lock that SQLite holds during a transaction, and always in WAL mode.
func (d descriptor) hasSQLiteLock() bool {
	lock := strings.Fields(d.lock) // it ends with the first and the last byte
	if len(lock) < 2 {
		return false
	}
	last, _ := strconv.Atoi(lock[len(lock)-1]) // or EOF
	first, _ := strconv.Atoi(lock[len(lock)-2])
	return first >= sqliteLocks && last >= first && last < sqliteLocks+sqlitePage
}

// firstPage returns nil if the file is empty.
func (d descriptor) firstPage() ([]byte, error) {
	if d.size == 0 {
		return nil, nil
	}
	f, err := openRegular(d.link)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, sqlitePage))
}

// looksEncrypted counts distinct values. 512 random bytes have 221, with a standard deviation of 4.5.
func looksEncrypted(page []byte) bool {
	var occurs [256]byte
	for _, value := range page {
		occurs[value] = 1
	}
	return bytes.Count(occurs[:], []byte{1}) >= 190
}

// openRegular opens the target of a link in /proc. The pod may have reused a descriptor for a pipe or a device, which must not
// be opened, so O_PATH holds the file first. The error is then the same as for a closed descriptor.
func openRegular(link string) (*os.File, error) {
	held, err := unix.Open(link, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(held)
	var st unix.Stat_t
	if unix.Fstat(held, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return nil, os.ErrNotExist
	}
	return os.OpenFile(fmt.Sprint("/proc/self/fd/", held), os.O_RDONLY|unix.O_NONBLOCK|unix.O_NOATIME, 0)
}
