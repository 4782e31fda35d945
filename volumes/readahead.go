package volumes

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

const (
	// aheadFiles is how many files a disk is asked for at a time: the queue of SATA's is as long.
	aheadFiles = 32
	// aheadBytes of each; from there on the kernel reads ahead by itself.
	aheadBytes = 512 << 10
)

// readAhead has the disk fetch the files that are shipped next side by side, instead of each when its turn comes. Of a file in which a pod has
// written a block, only that block need be in the page cache.
type readAhead struct {
	asked  int // names, of all that are shipped
	opened map[string]*os.File
}

// readAheadFrom is called before each of the names is shipped, with its index.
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
		if f, err := p.openFile(name, r); err == nil { // else its turn tells why
			_ = unix.Fadvise(int(f.Fd()), 0, aheadBytes, unix.FADV_WILLNEED) // it is only advice
			p.ahead.opened[name] = f
		}
	}
}

// take returns a file that was opened ahead, which the caller closes; nil if it wasn't.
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

// openFile is openRecorded, unless that was done ahead.
func (p *packer) openFile(name string, r record) (*os.File, error) {
	if f := p.ahead.take(name); f != nil {
		return f, nil
	}
	return p.openRecorded(name, r)
}

// openRecorded opens the file of a record, and no other that a running pod may have put in its place meanwhile.
func (t *tree) openRecorded(name string, r record) (*os.File, error) {
	is := func(st *unix.Stat_t) error {
		if st.Mode&unix.S_IFMT != unix.S_IFREG || st.Ino != r.ino {
			return unix.ENOENT
		}
		return nil
	}
	f, err := t.openRegular(name, unix.O_RDONLY|unix.O_NOATIME, is) // to note the access would be a write to the disk
	if errors.Is(err, unix.EPERM) {                                 // only its owner may
		return t.openRegular(name, unix.O_RDONLY, is)
	}
	return f, err
}
