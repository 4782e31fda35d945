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

// Inodes is a set of inode numbers. Extra numbers do no harm.
type Inodes map[uint64]bool

// Hints are additional facts about a directory's files, collected just before a round.
type Hints struct {
	Force func(path string) bool // see [Pack]
	Open  Inodes                 // files that processes have open or mapped; nil forces a full scan
	// Written returns the parts of a file that may have changed since before the last round: ranges of whole 4 KiB blocks as
	// start and end offsets, plus everything from rest on. Other blocks are not read. If Written is nil, whole files are read.
	Written func(inode uint64) (ranges [][2]int64, rest int64)
	// NoRenames sends renamed files again. It is for receivers that don't support all rename frames.
	NoRenames bool
	// NoCopies sends chunks even if the receiver has them in other files. It is for receivers that don't support copy frames,
	// and for rounds whose duration must not depend on how much the receiver has.
	NoCopies bool
	// KeepInodes sends the inode number of each file that is compared. To set it after the first round, make that round compare
	// all files: see [Manifest.Doubt].
	KeepInodes bool
	// KeepBirths sends birth times along with the inode numbers. To set them, a receiver must mount its image again.
	KeepBirths bool
}

// A Watch packs a directory in time proportional to the number of changed files, not of all files. It learns which files
// changed from fanotify(7). fanotify does not report stores through mappings or asynchronous writes. Both need the file to be
// open, though, and fanotify does report the close.
//
// Don't use it for the upper of an overlay: older kernels report no events for those files.
type Watch struct {
	dir    *os.File
	events int          // descriptor of the kernel's queue; -1 if there is none
	round  state.Digest // the last round packed; the queue has all events since before it
}

// OpenWatch starts watching a directory. If fanotify is unavailable, for example without root, each round scans all files. The
// caller closes the Watch.
func OpenWatch(dir string) (*Watch, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("watching a directory: %w", err)
	}
	return &Watch{dir: f, events: subscribe(int(f.Fd()))}, nil
}

// subscribe watches the whole file system, because watching directories would miss changes made through a hard link elsewhere.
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

// Told reports whether the Watch receives change events from the kernel.
func (w *Watch) Told() bool { return w.events >= 0 }

// Close stops watching.
func (w *Watch) Close() error {
	if w.events < 0 {
		return w.dir.Close()
	}
	return errors.Join(unix.Close(w.events), w.dir.Close())
}

// Pack is [Pack] for the watched directory.
func (w *Watch) Pack(ctx context.Context, to io.Writer, since Manifest, hints Hints) (now Manifest, stats Stats, err error) {
	defer func() { w.round = now.round }()
	handles, known := w.drain()
	if w.round == "" || w.round != since.round { // the events are relative to a different round
		known, hints.Written = false, nil
	}
	if !known || hints.Open == nil || len(handles) > since.Files() {
		return hints.Pack(ctx, to, w.dir.Name(), since)
	}
	if touched, known := w.inodesOf(handles); known {
		maps.Copy(touched, hints.Open)
		if p, err := scanPart(ctx, w.dir.Name(), since, touched); err == nil { // on any error, fall back to a full scan
			return p.pack(ctx, to, hints)
		}
	}
	return hints.Pack(ctx, to, w.dir.Name(), since)
}

// inodesOf returns the inode numbers of the handles whose files still exist.
func (w *Watch) inodesOf(handles map[handle]bool) (_ Inodes, known bool) {
	touched := make(Inodes, len(handles))
	for h := range handles {
		fd, err := unix.OpenByHandleAt(int(w.dir.Fd()), unix.NewFileHandle(h.kind, []byte(h.bytes)), unix.O_PATH|unix.O_CLOEXEC)
		if errors.Is(err, unix.ESTALE) { // removed; its directory has an event for that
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

// drain empties the event queue and returns the handles in it. complete is false if the queue overflowed. The queue is not read
// between rounds, because the last rounds, which matter most, follow each other closely.
func (w *Watch) drain() (_ map[handle]bool, complete bool) {
	const reads, longest = 64, 512 // enough reads for fs.fanotify.max_queued_events; maximum event size in bytes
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

// addHandles adds the handles in events, and reports whether every event had one: FAN_Q_OVERFLOW has none. An event is a struct
// fanotify_event_metadata followed by a struct fanotify_event_info_fid (linux/fanotify.h).
func addHandles(to map[handle]bool, events []byte) bool {
	const info, file, bytes = int(unsafe.Sizeof(unix.FanotifyEventMetadata{})), 12, 8 // offset of each within the previous one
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
