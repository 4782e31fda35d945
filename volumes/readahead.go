package volumes

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

const (
	// aheadFiles is how many files are read ahead at a time. It matches the depth of a SATA queue.
	aheadFiles = 32
	// aheadBytes is how much of each file is read ahead. Beyond that, the kernel's own read-ahead takes over.
	aheadBytes = 512 << 10
)

// readAhead makes the disk fetch the next files to ship in parallel instead of one by one. If a pod has written one block of a
// file, the rest of it may not be in the page cache.
type readAhead struct {
	asked  int // how many of the names to ship have been handled
	opened map[string]*os.File
}

// readAheadFrom starts read-ahead for the next files. It is called before names[at] is shipped.
func (p *packer) readAheadFrom(names []string, at int) {
	if at > 0 {
		p.ahead.drop(names[at-1])
	}
	for ; p.ahead.asked < min(at+aheadFiles, len(names)); p.ahead.asked++ {
		name := names[p.ahead.asked]
		r := p.now.files[name]
		if r.kind() != unix.S_IFREG || r.size == 0 || p.knowsWritten(name, p.since.files[name], r) {
			continue
		}
		if f, err := p.openFile(name, r); err == nil { // an error is reported when the file is shipped
			_ = unix.Fadvise(int(f.Fd()), 0, aheadBytes, unix.FADV_WILLNEED) // it is only advice
			p.ahead.opened[name] = f
		}
	}
}

// take returns a file that was opened for read-ahead, or nil. The caller closes it.
func (a *readAhead) take(name string) *os.File {
	f := a.opened[name]
	delete(a.opened, name)
	return f
}

func (a *readAhead) drop(name string) {
	if f := a.take(name); f != nil {
		_ = f.Close() // nothing was written
	}
}

func (a *readAhead) close() {
	for name := range a.opened {
		a.drop(name)
	}
}

// openFile returns the file opened for read-ahead, or else calls openRecorded.
func (p *packer) openFile(name string, r record) (*os.File, error) {
	if f := p.ahead.take(name); f != nil {
		return f, nil
	}
	return p.openRecorded(name, r)
}

// openRecorded opens the file that a record describes. It fails if a running pod has replaced the file meanwhile.
func (t *tree) openRecorded(name string, r record) (*os.File, error) {
	is := func(st *unix.Stat_t) error {
		if st.Mode&unix.S_IFMT != unix.S_IFREG || st.Ino != r.ino {
			return unix.ENOENT
		}
		return nil
	}
	f, err := t.openRegular(name, unix.O_RDONLY|unix.O_NOATIME, is) // updating the access time would write to the disk
	if errors.Is(err, unix.EPERM) {                                 // only the owner may use O_NOATIME
		return t.openRegular(name, unix.O_RDONLY, is)
	}
	return f, err
}
