package identity

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/process"
)

// See "The Database Header" and "The Lock-Byte Page" in https://sqlite.org/fileformat.html.
const (
	sqliteMagic = "SQLite format 3\x00"
	sqlitePage  = 512     // the smallest page size
	sqliteLocks = 1 << 30 // the offset of the 512 bytes that it locks
)

const (
	sqliteMessage = "database disk image is malformed" // for SQLITE_CORRUPT, and so part of every build
	maxCode       = 512 << 20                          // of a process, searched for it
	codeChunk     = 256 << 10
)

// descriptor is what /proc shows of a process's open file.
type descriptor struct {
	link  string // in /proc/PID/fd
	path  string
	flags int64
	lock  string // the first, as in /proc/locks
	size  int64
	mode  uint32
}

// isSQLite recognizes a database by its header. One that is empty or encrypted has none, so its name and its use count too.
// hasSQLite, which is slow, reports whether the process could have opened a database at all.
func (d descriptor) isSQLite(hasSQLite func() bool) bool {
	ext := filepath.Ext(d.path)
	switch {
	case d.size%sqlitePage != 0:
		return false
	case ext == ".sqlite", ext == ".sqlite3", ext == ".db3", ext == ".db" && d.size == 0, d.hasSQLiteLock():
		return true
	}
	page := d.firstPage()
	switch {
	case bytes.HasPrefix(page, []byte(sqliteMagic)):
		return true
	case d.lock != "" || d.size > 0 && !looksEncrypted(page):
		return false
	}
	// Few programs use that flag. SQLite has since 3.31.
	return (ext == ".db" || d.flags&unix.O_NOFOLLOW != 0 && !d.isScratch()) && hasSQLite()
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

// isScratch recognizes journals, temporary files and those of shm_open(3), which are opened in the same way as a database.
func (d descriptor) isScratch() bool {
	dir, name := filepath.Split(d.path)
	temporary := d.mode&0o077 == 0 && (dir == "/tmp/" || strings.HasPrefix(name, "tmp"))
	return temporary || dir == "/dev/shm/" ||
		slices.ContainsFunc([]string{"-journal", "-wal", "-shm"}, func(suffix string) bool { return strings.HasSuffix(name, suffix) })
}

// firstPage returns nil if the file is empty or has been closed.
func (d descriptor) firstPage() []byte {
	if d.size == 0 {
		return nil
	}
	f := openRegular(d.link)
	if f == nil {
		return nil
	}
	defer f.Close()
	page := make([]byte, sqlitePage)
	if _, err := f.ReadAt(page, 0); err != nil {
		return nil
	}
	return page
}

// looksEncrypted counts distinct values. 512 random bytes have 221, with a standard deviation of 4.5.
func looksEncrypted(page []byte) bool {
	return len(slices.Compact(slices.Sorted(slices.Values(page)))) >= 190
}

// openRegular opens the target of a link in /proc, or returns nil. The pod may have reused a descriptor for a pipe or a
// device, which must not be opened, so O_PATH holds the file first.
func openRegular(link string) *os.File {
	held, err := unix.Open(link, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(held)
	var st unix.Stat_t
	if unix.Fstat(held, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return nil
	}
	f, _ := os.OpenFile(fmt.Sprint("/proc/self/fd/", held), os.O_RDONLY|unix.O_NONBLOCK|unix.O_NOATIME, 0)
	return f
}

// binaries records which programs and libraries contain SQLite. Their names don't tell, since it is often linked statically.
type binaries map[binary]bool

type binary struct {
	device string
	inode  uint64
}

// haveSQLite searches those of a process. With more code than maxCode it assumes so, which is the safe error.
func (known binaries) haveSQLite(pid int) bool {
	mappings, _ := process.Mappings(pid) // none if it has exited
	code := io.LimitedReader{N: maxCode}
	return slices.ContainsFunc(mappings, func(m process.Mapping) bool {
		b := binary{m.Device, m.Inode}
		if _, searched := known[b]; !searched && m.Executable && !m.Shared { // shared code is that of a JIT compiler
			if f := openRegular(m.Link(pid)); f != nil {
				defer f.Close()
				code.R = f
				known[b] = containsSQLite(&code) || code.N == 0
			}
		}
		return known[b]
	})
}

func containsSQLite(code io.Reader) bool {
	buffer := make([]byte, len(sqliteMessage)+codeChunk)
	for {
		overlap := copy(buffer, buffer[codeChunk:])
		n, err := io.ReadFull(code, buffer[overlap:])
		if found := bytes.Contains(buffer[:overlap+n], []byte(sqliteMessage)); found || err != nil {
			return found
		}
	}
}
