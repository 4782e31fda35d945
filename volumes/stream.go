package volumes

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"math"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/state"
)

// An upper snapshot is a magic line and frames, each one byte of type, four of length (little-endian) and a
// payload:
//
//	base     first: the SHA-256 of the snapshot that this one continues, zeros if the receiver's state is known
//	         otherwise, nothing if it is complete and the receiver must empty its upper first
//	moved    the path of a regular file, a zero, and an unused path; missing directories are made
//	deleted  a path that is gone, with all below it; these two come before the first entry
//	once     a token unique to this snapshot: the moves and deletions from here on must not be repeated...
//	onward   ...once any frame after this one was applied, since those may reuse the freed names
//	entry    a file of any type, its directory before it, the target of a hard link before the link
//	chunk    eight bytes of offset and content of the regular file that the last entry described; what no
//	         chunk covers is as it was if the entry keeps its content, else a hole
//	hole     eight bytes of offset and eight of length: that range becomes a hole
//	copy     eight bytes each of offset, length and source offset, and a path: copy a chunk from that file, which
//	         no later frame changes
//	end      last: the SHA-256 of all before it
//
// The format is not tar, which can't represent sockets, attributes with "=" in their name, or a file whose size changes while
// it is written, and which needs a pass over a whole file to record its holes.
const streamMagic = "drover upper snapshot 2\n"

const (
	frameBase    = 'b'
	frameMoved   = 'm'
	frameDeleted = 'd'
	frameOnce    = 'o'
	frameOnward  = 'w'
	frameEntry   = 'e'
	frameChunk   = 'c'
	frameHole    = 'h'
	frameCopy    = 'y'
	frameEnd     = 'z'

	chunkSize = 256 << 10
	maxFrame  = 2 << 20 // an entry with a dozen attributes of the longest possible value
)

// A frameWriter writes frames and hashes them.
type frameWriter struct {
	w       io.Writer
	hash    hash.Hash
	written int64
	head    [5]byte
}

func newFrameWriter(w io.Writer) (*frameWriter, error) {
	f := &frameWriter{w: w, hash: sha256.New()}
	return f, f.raw([]byte(streamMagic))
}

func (f *frameWriter) raw(b []byte) error {
	f.hash.Write(b)
	n, err := f.w.Write(b)
	f.written += int64(n)
	return err
}

func (f *frameWriter) frame(kind byte, payload ...[]byte) error {
	total := 0
	for _, part := range payload {
		total += len(part)
	}
	if total > maxFrame {
		return fmt.Errorf("%w: %d bytes of attributes", ErrTooLarge, total)
	}
	f.head[0] = kind
	binary.LittleEndian.PutUint32(f.head[1:], uint32(total))
	if err := f.raw(f.head[:]); err != nil {
		return err
	}
	for _, part := range payload {
		if err := f.raw(part); err != nil {
			return err
		}
	}
	return nil
}

// end closes the snapshot and returns its digest.
func (f *frameWriter) end() (state.Digest, error) {
	sum := f.hash.Sum(nil)
	return state.Digest(fmt.Sprintf("sha256:%x", sum)), f.frame(frameEnd, sum)
}

// A frameReader reads frames without reading ahead. The payload is valid until the next frame is read.
type frameReader struct {
	r       io.Reader
	hash    hash.Hash
	buf     []byte
	kind    byte
	payload []byte
	space   int64 // bytes of disk space that the remaining frames may use
	again   bool  // the next call returns the same frame
}

func newFrameReader(r io.Reader) (*frameReader, error) {
	f := &frameReader{r: r, hash: sha256.New(), space: math.MaxInt64}
	magic := make([]byte, len(streamMagic))
	if _, err := io.ReadFull(r, magic); err != nil {
		return nil, cutShort(err)
	}
	if string(magic) != streamMagic {
		return nil, fmt.Errorf("%w: not a snapshot of an upper", ErrCorrupt)
	}
	f.hash.Write(magic)
	return f, nil
}

func cutShort(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: it ends in the middle: %w", ErrCorrupt, io.ErrUnexpectedEOF)
	}
	return err
}

// next reads a frame into f.kind and f.payload. The end frame is verified before it is returned.
func (f *frameReader) next() error {
	if f.again {
		f.again = false
		return nil
	}
	var head [5]byte
	if _, err := io.ReadFull(f.r, head[:]); err != nil {
		return cutShort(err)
	}
	size := int(binary.LittleEndian.Uint32(head[1:]))
	if size > maxFrame {
		return fmt.Errorf("%w: a frame of %d bytes", ErrCorrupt, size)
	}
	if f.space -= minSpace(head[0], size); f.space < 0 {
		return fmt.Errorf("the snapshot is larger than the whole file system: %w", unix.ENOSPC)
	}
	if size > len(f.buf) {
		f.buf = make([]byte, max(size, 2*len(f.buf)))
	}
	f.kind, f.payload = head[0], f.buf[:size]
	if _, err := io.ReadFull(f.r, f.payload); err != nil {
		return cutShort(err)
	}
	if f.kind == frameEnd && !bytes.Equal(f.payload, f.hash.Sum(nil)) {
		return fmt.Errorf("%w: the digest of the snapshot is wrong", ErrCorrupt)
	}
	f.hash.Write(head[:])
	f.hash.Write(f.payload)
	return nil
}

// minSpace returns the minimum disk space, in bytes, that applying a frame uses.
func minSpace(kind byte, size int) int64 {
	const name = 12 // size of a directory entry in ext4
	if kind == frameChunk {
		return int64(max(size-8, name))
	}
	return name
}

// encode appends the entry: numbers as varints, strings with their length before them. Only devices have a device number, so
// other files carry their inode number in its place. Older receivers ignore it there.
func (e *entry) encode(b []byte) []byte {
	var how uint64
	switch {
	case e.hard:
		how = 1
	case e.keep:
		how = 2
	}
	number := e.ino
	if e.isDevice() {
		number = e.rdev
	}
	for _, n := range []uint64{uint64(e.mode), how, uint64(e.uid), uint64(e.gid), number, uint64(e.size), uint64(e.mtime.Nsec)} { //nolint:unconvert // int32 on some architectures
		b = binary.AppendUvarint(b, n)
	}
	b = binary.AppendVarint(b, int64(e.mtime.Sec)) //nolint:unconvert // as above
	b = appendString(appendString(b, e.path), e.link)
	for _, x := range e.xattrs {
		b = appendString(appendString(b, x.name), x.value)
	}
	return b
}

func appendString[S string | []byte](b []byte, s S) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// decodeEntry is the inverse of encode. It does every check that needs no file system. The entry shares no memory with b.
func decodeEntry(b []byte) (*entry, error) {
	d := decoder{rest: b}
	e := &entry{mode: d.uint32()}
	how := d.uint()
	e.hard, e.keep = how == 1, how == 2
	e.uid, e.gid, e.rdev = d.uint32(), d.uint32(), d.uint()
	if !e.isDevice() {
		e.ino, e.rdev = e.rdev, 0
	}
	e.size = int64(d.uint())
	nsec := d.uint()
	e.mtime = unix.Timespec{Sec: d.int(), Nsec: int64(nsec)}
	e.path, e.link = string(d.bytes()), string(d.bytes())
	for !d.bad && len(d.rest) > 0 {
		e.xattrs = append(e.xattrs, xattr{string(d.bytes()), bytes.Clone(d.bytes())})
	}
	const none = 1<<32 - 1 // chown(2) treats it as "don't change"
	if d.bad || how > 2 || e.keep && e.kind() != unix.S_IFREG || e.size < 0 || nsec >= 1e9 || e.mode&^(unix.S_IFMT|0o7777) != 0 || e.uid == none || e.gid == none {
		return nil, fmt.Errorf("%w: an entry that makes no sense", ErrCorrupt)
	}
	if err := checkPath(e.path); err != nil {
		return nil, err
	}
	if e.hard {
		return e, checkPath(e.link)
	}
	return e, nil
}

// checkPath accepts a path only in the clean form that Pack writes.
func checkPath(name string) error {
	clean, err := cleanName(name)
	if err == nil && clean != name {
		err = &RefusedError{Entry: name, Reason: "is not written as a path beneath its root"}
	}
	return err
}

// A decoder reads varints and strings from a buffer. bad is set if the data is too short or a number is too large.
type decoder struct {
	rest []byte
	bad  bool
}

func (d *decoder) uint() uint64 {
	v, n := binary.Uvarint(d.rest)
	return v * uint64(d.skip(n))
}

func (d *decoder) int() int64 {
	v, n := binary.Varint(d.rest)
	return v * int64(d.skip(n))
}

func (d *decoder) uint32() uint32 {
	v := d.uint()
	d.bad = d.bad || v > 1<<32-1
	return uint32(v)
}

// skip advances by n and returns 1. If n is not a valid varint length, it sets bad and returns 0.
func (d *decoder) skip(n int) int {
	if n <= 0 {
		d.bad, d.rest = true, nil
		return 0
	}
	d.rest = d.rest[n:]
	return 1
}

func (d *decoder) bytes() []byte {
	n := d.uint()
	if n > uint64(len(d.rest)) {
		d.bad, d.rest = true, nil
		return nil
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}
