package volumes

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/state"
)

// Inodes is a set of numbers of files. Those of other files than are meant do no harm.
type Inodes map[uint64]bool

// Hints are what else is known of a directory's files, as found just before a round.
type Hints struct {
	Force func(path string) bool // as of [Pack]
	Open  Inodes                 // the files that processes have open, or mapped; nil has all be looked at
	// Written tells what of a file may have changed since before the last round: ranges of whole blocks of 4 KiB, each from one offset up to
	// another, and all from rest on. The others aren't read. Nil is all of each.
	Written func(inode uint64) (ranges [][2]int64, rest int64)
	// NoRenames has files that were renamed cross again, for a receiver that knows only some of the frames for that.
	NoRenames bool
	// NoCopies has chunks cross that the receiver has in other files: for one that knows no frame for that, or for a round whose time must not go by
	// how much that has.
	NoCopies bool
}

// A Watch packs a directory in a time that goes by how many of its files have changed, not by how many there are: the kernel tells which
// to look at (fanotify(7)). It doesn't tell of stores through mappings, nor of asynchronous writes. But for those a file has to be open, and
// it tells when that ends.
//
// It is not for the upper of an overlay, of whose files older kernels tell nothing.
type Watch struct {
	dir    *os.File
	events int          // descriptor of the kernel's queue; -1 if there is none
	round  state.Digest // that was packed last: the queue has all that has happened since before that
}

// OpenWatch begins to watch a directory. Where that can't be, as without root, each round looks at all files. The caller closes it.
func OpenWatch(dir string) (*Watch, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("watching a directory: %w", err)
	}
	return &Watch{dir: f, events: subscribe(int(f.Fd()))}, nil
}

// subscribe asks for the events of a whole file system: by directories those of a file with several names would be missed.
func subscribe(dir int) (events int) {
	local := []int64{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.TMPFS_MAGIC}
	var fs unix.Statfs_t
	if unix.Fstatfs(dir, &fs) != nil || !slices.Contains(local, fs.Type) {
		return -1
	}
	events, err := unix.FanotifyInit(unix.FAN_REPORT_FID|unix.FAN_NONBLOCK|unix.FAN_CLOEXEC, unix.O_RDONLY)
	if err != nil {
		return -1
	}
	const changes = unix.FAN_MODIFY | unix.FAN_CLOSE_WRITE | unix.FAN_ATTRIB | unix.FAN_CREATE | unix.FAN_DELETE | unix.FAN_MOVE | unix.FAN_MOVE_SELF
	if unix.FanotifyMark(events, unix.FAN_MARK_ADD|unix.FAN_MARK_FILESYSTEM, changes|unix.FAN_ONDIR, dir, ".") != nil {
		_ = unix.Close(events) // it was never used
		return -1
	}
	return events
}

// Told says whether the kernel tells it what changes.
func (w *Watch) Told() bool { return w.events >= 0 }

// Close ends it.
func (w *Watch) Close() error {
	if w.events < 0 {
		return w.dir.Close()
	}
	return errors.Join(unix.Close(w.events), w.dir.Close())
}

// Pack is [Pack] of its directory.
func (w *Watch) Pack(ctx context.Context, to io.Writer, since Manifest, hints Hints) (now Manifest, stats Stats, err error) {
	defer func() { w.round = now.round }()
	handles, known := w.drain()
	if w.round == "" || w.round != since.round { // what was told is since another time
		known, hints.Written = false, nil
	}
	if !known || hints.Open == nil || len(handles) > since.Files() {
		return hints.Pack(ctx, to, w.dir.Name(), since)
	}
	if touched, known := w.inodesOf(handles); known {
		maps.Copy(touched, hints.Open)
		if p, err := scanPart(ctx, w.dir.Name(), since, touched); err == nil { // else a look at all of it finds what that was
			return p.pack(ctx, to, hints)
		}
	}
	return hints.Pack(ctx, to, w.dir.Name(), since)
}

// inodesOf finds the numbers of those files and directories that are still there.
func (w *Watch) inodesOf(handles map[handle]bool) (_ Inodes, known bool) {
	touched := make(Inodes, len(handles))
	for h := range handles {
		fd, err := unix.OpenByHandleAt(int(w.dir.Fd()), unix.NewFileHandle(h.kind, []byte(h.bytes)), unix.O_PATH|unix.O_CLOEXEC)
		if errors.Is(err, unix.ESTALE) { // removed, of which its directory tells
			continue
		}
		var st unix.Stat_t
		if err != nil || errors.Join(unix.Fstat(fd, &st), unix.Close(fd)) != nil {
			return nil, false
		}
		touched[st.Ino] = true
	}
	return touched, true
}

// handle is struct file_handle of open_by_handle_at(2).
type handle struct {
	kind  int32
	bytes string
}

// drain empties the queue, and returns what it named: not all if it was too short. Nobody reads it between rounds: the last ones, which
// count, follow each other closely.
func (w *Watch) drain() (_ map[handle]bool, complete bool) {
	const reads, longest = 64, 512 // for more than fs.fanotify.max_queued_events; bytes of an event
	handles, buffer := map[handle]bool{}, make([]byte, 64<<10)
	complete = true
	for range reads {
		n, err := unix.Read(w.events, buffer)
		if err != nil {
			return handles, complete && errors.Is(err, unix.EAGAIN)
		}
		complete = addHandles(handles, buffer[:n]) && complete
		if n < len(buffer)-longest { // it was empty for a moment
			return handles, complete
		}
	}
	return nil, false
}

// addHandles adds those of some events, and tells whether each had one: FAN_Q_OVERFLOW has none. An event is a struct fanotify_event_metadata
// and a struct fanotify_event_info_fid of linux/fanotify.h.
func addHandles(to map[handle]bool, events []byte) bool {
	const info, file, bytes = int(unsafe.Sizeof(unix.FanotifyEventMetadata{})), 12, 8 // where each begins within the one before
	for len(events) > 0 {
		size := int(binary.NativeEndian.Uint32(events))
		if size < info+file+bytes || events[info] != unix.FAN_EVENT_INFO_TYPE_FID {
			return false
		}
		h := events[info+file : size]
		to[handle{int32(binary.NativeEndian.Uint32(h[4:])), string(h[bytes:][:binary.NativeEndian.Uint32(h)])}] = true
		events = events[size:]
	}
	return true
}
