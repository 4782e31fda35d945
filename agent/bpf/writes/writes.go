// Package writes tracks which blocks of a file system's files are written, so that only those blocks of a large database file
// have to be read. It needs ext4 or XFS, root, and Linux 5.12 with BTF and ftrace. When in doubt, it reports data as changed.
package writes

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/cilium/ebpf/ringbuf"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/bpf"
)

// A ring of ringSize bytes that is drained every readEvery can take half a million writes per second.
const (
	ringSize  = 1 << 20
	readEvery = 50 * time.Millisecond
)

// Log records the changes to one file system. It leaves nothing behind when its process exits.
type Log struct {
	opened   []io.Closer
	programs []*ebpf.Program
	lost     *ebpf.Map
	closing  chan struct{}
	reading  sync.WaitGroup

	mu      sync.Mutex
	ring    *ringbuf.Reader
	changes Changes
	lasting map[uint64]event // by inode
	broken  bool             // tracing was turned off, or the ring can't be read
	missed  uint64           // events missed as of the last Take
}

// Open starts recording the changes to the file system that holds dir. The caller must close the Log.
//
// It misses writes that are already in progress, and stores to mapped pages that are already dirty. The results of [Log.Take]
// are therefore reliable only after the writers have been paused once and the file system has been synced.
func Open(dir string) (*Log, error) {
	l := &Log{closing: make(chan struct{}), lasting: map[uint64]event{}}
	if err := l.open(dir); err != nil {
		return nil, errors.Join(fmt.Errorf("noting writes to the file system of %s: %w", dir, err), l.Close())
	}
	l.reading.Go(l.follow)
	return l, nil
}

func (l *Log) open(dir string) error {
	sample, err := unix.Open(dir, unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	defer unix.Close(sample)
	var fs unix.Statfs_t
	var st unix.Stat_t
	if err := errors.Join(unix.Fstatfs(sample, &fs), unix.Fstat(sample, &st)); err != nil {
		return err
	}
	functions := functionsOf(fs.Type)
	if functions == nil || isMemory(st.Dev) {
		return errors.New("it is neither ext4 nor XFS, on a disk")
	}
	if err := l.attach(functions, st.Dev); err != nil {
		return err
	}
	return l.prove(sample, st.Ino)
}

// isMemory reports whether the device supports DAX, whose mappings bypass the page cache and the traced functions:
// Documentation/filesystems/dax.rst.
func isMemory(device uint64) bool {
	dir := fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(device), unix.Minor(device))
	return isSet(dir+"/queue/dax") || isSet(dir+"/../queue/dax") // of a partition
}

func isSet(path string) bool {
	text, _ := os.ReadFile(path) // a missing file means not set
	return string(text) == "1\n"
}

func (l *Log) attach(functions map[operation]string, device uint64) error {
	events, err := ebpf.NewMap(&ebpf.MapSpec{Name: "writes", Type: ebpf.RingBuf, MaxEntries: ringSize})
	if err != nil {
		return err
	}
	l.opened = append(l.opened, events)
	if l.lost, err = ebpf.NewMap(&ebpf.MapSpec{Name: "writes_lost", Type: ebpf.Array, KeySize: 4, ValueSize: 8, MaxEntries: 1}); err != nil {
		return err
	}
	l.opened = append(l.opened, l.lost)
	if l.ring, err = ringbuf.NewReader(events); err != nil {
		return err
	}
	l.opened = append(l.opened, l.ring)
	l.ring.SetDeadline(time.Unix(1, 0)) // reads never block
	var k bpf.Kernel
	for o, function := range functions {
		program, err := k.Load("writes", ebpf.AttachTraceFExit, function, o.program(&k, device, events, l.lost))
		if err != nil {
			return err
		}
		l.opened, l.programs = append(l.opened, program), append(l.programs, program)
		hook, err := link.AttachTracing(link.TracingOptions{Program: program})
		if err != nil {
			return fmt.Errorf("tracing %s: %w", function, err)
		}
		l.opened = append(l.opened, hook)
	}
	return nil
}

// prove writes to a new file and checks that the write is recorded.
func (l *Log) prove(fd int, inode uint64) error {
	l.Take()
	if _, err := unix.Pwrite(fd, []byte("ab"), 3*block-1); err != nil {
		return err
	}
	if noted, _ := l.Take().Of(inode); !slices.Equal(noted, [][2]int64{{2 * block, 4 * block}}) {
		return fmt.Errorf("a write to the blocks 2 and 3 of a file was noted as %v", noted)
	}
	return nil
}

// Close stops recording.
func (l *Log) Close() (err error) {
	close(l.closing)
	l.reading.Wait()
	for _, c := range slices.Backward(l.opened) {
		err = errors.Join(err, c.Close())
	}
	return err
}

// Take returns the changes made by the operations that have completed since the last Take. If the changes are unknown, the file
// system must be synced before the next Take.
func (l *Log) Take() Changes {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.read()
	for _, e := range l.lasting {
		l.changes.add(e)
	}
	taken := l.changes
	l.changes = Changes{files: map[uint64]*file{}}
	if missed, err := l.countMissed(); err != nil || missed != l.missed || l.broken {
		l.missed, l.changes = missed, Changes{} // a page may have become writable, and stays writable until the sync
		return Changes{}
	}
	return taken
}

// countMissed counts the events that did not fit in the ring, and those skipped because a program would have recursed.
func (l *Log) countMissed() (n uint64, err error) {
	if err := l.lost.Lookup(uint32(0), &n); err != nil {
		return 0, err
	}
	for _, p := range l.programs {
		stats, err := p.Stats()
		if err != nil {
			return 0, err
		}
		n += stats.RecursionMisses
	}
	return n, nil
}

// follow drains the ring periodically so that it doesn't fill up.
func (l *Log) follow() {
	tick := time.NewTicker(readEvery)
	defer tick.Stop()
	for {
		select {
		case <-l.closing:
			return
		case <-tick.C:
			l.mu.Lock()
			l.read()
			l.mu.Unlock()
		}
	}
}

// read drains the ring. The caller holds l.mu.
func (l *Log) read() {
	l.broken = l.broken || !isSet("/proc/sys/kernel/ftrace_enabled")
	var r ringbuf.Record
	word := func(i int) uint64 { return binary.NativeEndian.Uint64(r.RawSample[8*i:]) }
	for left := l.ring.AvailableBytes(); left > 0; left -= unix.BPF_RINGBUF_HDR_SZ + eventSize {
		err := l.ring.ReadInto(&r)
		if errors.Is(err, os.ErrDeadlineExceeded) { // left over from the previous read
			err = l.ring.ReadInto(&r)
		}
		if err != nil {
			l.broken = true
			return
		}
		e := event{operation(word(0)), word(1), int64(word(2)), int64(word(3))}
		if l.changes.add(e); e.lasts() {
			l.lasting[e.inode] = e
		} else if e.operation == evictInode {
			delete(l.lasting, e.inode)
		}
	}
}
