package volumes

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/inodes"
)

// Apply applies a snapshot written by Pack to an upper directory, which must not be mounted. It reads exactly the snapshot from
// r. It returns nil only if the digest is correct and the snapshot continues the one applied last. After an error the upper is
// in an undefined state; a full snapshot (one since the zero Manifest) repairs it. Apply does not sync to disk: see SyncFS.
func Apply(ctx context.Context, r io.Reader, upper string) error {
	return ApplyCounted(ctx, r, upper, func(int) {})
}

// ApplyCounted is Apply for callers that measure disk usage by the bytes read from r. It calls copied with the number of bytes
// that it copies from the upper's own files instead.
func ApplyCounted(ctx context.Context, r io.Reader, upper string, copied func(bytes int)) error {
	return (&applier{copied: copied}).run(ctx, r, upper)
}

func (a *applier) run(ctx context.Context, r io.Reader, upper string) error {
	path, err := filepath.EvalSymlinks(upper)
	if err == nil {
		err = a.apply(ctx, &contextReader{ctx, r}, path)
	}
	if err == nil {
		err = inodes.SetBirths(ctx, path, a.births)
	}
	if err != nil {
		return fmt.Errorf("applying a snapshot to %s: %w", upper, explainFull(err, upper))
	}
	return nil
}

func (a *applier) apply(ctx context.Context, r io.Reader, upper string) error {
	if err := checkNotMounted(upper); err != nil {
		return err
	}
	frames, err := newFrameReader(r)
	if err != nil {
		return err
	}
	t, err := openTree(upper)
	if err != nil {
		return err
	}
	defer t.close()
	if frames.space, err = t.capacity(); err != nil {
		return err
	}
	a.placer, a.upper, a.in = newPlacer(t, true), upper, frames
	if a.numbers, err = openNumbers(t); err != nil {
		return err
	}
	defer a.numbers.close()
	if err := a.begin(); err != nil {
		return err
	}
	for {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := a.in.next(); err != nil {
			return err
		}
		if a.in.kind == frameEnd {
			break
		}
		if err := a.step(); err != nil {
			return err
		}
	}
	if err := a.renumberAll(ctx, upper); err != nil {
		return err
	}
	if a.births, err = a.wrongBirths(); err != nil {
		return err
	}
	if err := a.finish(); err != nil {
		return err
	}
	return os.WriteFile(roundFile(upper), []byte(hex.EncodeToString(a.in.payload)), 0o600)
}

// roundFile holds the digest of the last snapshot applied to an upper. It is removed before the upper changes.
func roundFile(upper string) string { return upper + ".round" }

// checkNotMounted refuses the upper of a mounted overlay. Changing it would make the overlay's behaviour undefined
// (overlayfs.rst, "Changes to underlying filesystems").
func checkNotMounted(upper string) error {
	mounts, err := mountsBelow("")
	if err != nil {
		return err
	}
	for _, m := range mounts {
		if writesTo(m, upper) {
			return fmt.Errorf("it is mounted at %s: unmount it first: %w", m.Mountpoint, ErrInUse)
		}
	}
	return nil
}

// capacity returns the size of the tree's file system in bytes, or MaxInt64 if it has no size. Nothing else limits a pod's
// files, and a snapshot never contains a block twice, so this is the limit that stops an endless snapshot.
func (t *tree) capacity() (int64, error) {
	var st unix.Statfs_t
	if err := unix.Fstatfs(t.root, &st); err != nil {
		return 0, fmt.Errorf("asking for the size of its file system: %w", err)
	}
	if st.Blocks == 0 {
		return math.MaxInt64, nil
	}
	return int64(st.Blocks) * st.Frsize, nil
}

type applier struct {
	*placer
	upper   string
	in      *frameReader
	token   string // from the once frame, if there was one
	entries bool   // the first entry has been read
	again   bool   // part of the snapshot may have been applied before
	copied  func(bytes int)
	births  []inodes.Birth // to set once the tree is closed
}

// begin reads the base frame and checks that the upper matches it. For a full snapshot it empties the upper.
func (a *applier) begin() error {
	if err := a.in.next(); err != nil {
		return err
	}
	if a.in.kind != frameBase || len(a.in.payload) != 0 && len(a.in.payload) != 32 {
		return fmt.Errorf("%w: it doesn't say what it continues", ErrCorrupt)
	}
	last, err := bounded.ReadRecord(roundFile(a.upper))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	known := len(a.in.payload) == 32 && !allZero(a.in.payload)
	if known && !a.again && string(last) != hex.EncodeToString(a.in.payload) {
		return fmt.Errorf("%w: it continues another snapshot than the one applied last: send a complete one", ErrCorrupt)
	}
	if len(a.in.payload) == 0 {
		return a.empty(a.upper)
	}
	return removeNote(roundFile(a.upper))
}

// empty deletes everything in an upper, along with its round and once files.
func (t *tree) empty(upper string) error {
	if err := errors.Join(removeNote(roundFile(upper)), removeNote(onceFile(upper))); err != nil {
		return err
	}
	fd, err := unix.Openat(t.root, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return emptyDir(os.NewFile(uintptr(fd), upper))
}

func removeNote(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (a *applier) step() error {
	switch a.in.kind {
	case frameDeleted:
		name := string(a.in.payload)
		if a.entries {
			return fmt.Errorf("%w: a deletion behind an entry", ErrCorrupt)
		}
		if err := checkPath(name); err != nil {
			return err
		}
		err := a.delete(name)
		if refused := (*RefusedError)(nil); a.again && errors.As(err, &refused) { // its directory has since been replaced by a file
			return nil
		}
		return err
	case frameMoved:
		from, to, ok := strings.Cut(string(a.in.payload), "\x00")
		if a.entries || !ok {
			return fmt.Errorf("%w: a move behind an entry, or to nowhere", ErrCorrupt)
		}
		if err := errors.Join(checkPath(from), checkPath(to)); err != nil {
			return err
		}
		if a.again && (a.has(to) || !a.has(from)) { // already moved; an entry may have been replacing it
			return nil
		}
		return a.move(from, to)
	case frameOnce:
		return a.once()
	case frameOnward:
		return a.onward()
	case frameEntry:
		a.entries = true
		e, err := decodeEntry(a.in.payload)
		if err != nil {
			return err
		}
		return a.place(e, func(f *os.File) error { return a.content(f, e) })
	}
	return fmt.Errorf("%w: a frame of type %q has no place here", ErrCorrupt, a.in.kind)
}

// content writes the chunks, copies and holes that follow an entry into its file.
func (a *applier) content(f *os.File, e *entry) error {
	if size, err := f.Seek(0, io.SeekEnd); err != nil || size != e.size { // truncating to the same size costs as much as writing a block
		if err := f.Truncate(e.size); err != nil {
			return fmt.Errorf("giving it %d bytes: %w", e.size, err)
		}
	}
	for {
		if err := a.in.next(); err != nil {
			return err
		}
		if a.in.kind != frameChunk && a.in.kind != frameHole && a.in.kind != frameCopy {
			a.in.again = true
			return nil
		}
		if err := a.extent(f, e); err != nil {
			return err
		}
	}
}

// extent applies one chunk, copy or hole frame.
func (a *applier) extent(f *os.File, e *entry) error {
	kind, size := a.in.kind, len(a.in.payload)
	if size < 8 || kind == frameHole && size != 16 || kind == frameCopy && size <= 24 {
		return fmt.Errorf("%w: a chunk without an offset, a hole without a length, or a copy of nothing", ErrCorrupt)
	}
	offset, data := binary.LittleEndian.Uint64(a.in.payload), a.in.payload[8:]
	length := uint64(len(data))
	if kind != frameChunk {
		length = binary.LittleEndian.Uint64(data)
	}
	if offset > uint64(e.size) || length > uint64(e.size)-offset {
		return fmt.Errorf("%w: a chunk beyond the end of %s", ErrCorrupt, e.path)
	}
	switch kind {
	case frameHole:
		if err := punch(f, int64(offset), int64(length)); err != nil {
			return fmt.Errorf("making a hole of %d bytes: %w", length, err)
		}
		return nil
	case frameCopy:
		return a.copyChunk(f, int64(offset), int64(length), data[8:])
	}
	_, err := f.WriteAt(data, int64(offset))
	return err
}

// punch makes a hole, or writes zeros if the file system does not support holes.
func punch(f *os.File, offset, length int64) error {
	if length == 0 {
		return nil
	}
	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
	if !errors.Is(err, unix.EOPNOTSUPP) {
		return err
	}
	zeros := make([]byte, min(length, chunkSize))
	for end := offset + length; offset < end; offset += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), end-offset)], offset); err != nil {
			return err
		}
	}
	return nil
}
