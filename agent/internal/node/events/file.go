package events

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/durable"
)

// The file has the magic line, a frame with a HistoryHeader, and a frame for each HistoryRecord. A frame is the length of its
// message and the message's CRC-32, both as little-endian uint32, and then the message.
const (
	magic       = "drover history 1\n"
	frameHeader = 8
	// maxMessage limits a record. It also fits a header with maxSources names.
	maxMessage = 192 << 10
	// maxObsolete is how many bytes of evicted and replaced records cause a rewrite.
	maxObsolete = 1 << 20
	// maxFile is more than the limits of both indexes, maxObsolete, maxPending and the header together.
	maxFile = 8 << 20
)

var errDamaged = errors.New("a record is incomplete or damaged")

func encode(m proto.Message) ([]byte, error) {
	frame, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, frameHeader), m)
	if err != nil {
		return nil, err
	}
	body := frame[frameHeader:]
	if len(body) > maxMessage {
		return nil, fmt.Errorf("a record of %d bytes is larger than the limit of %d", len(body), maxMessage)
	}
	binary.LittleEndian.PutUint32(frame, uint32(len(body)))
	binary.LittleEndian.PutUint32(frame[4:], crc32.ChecksumIEEE(body))
	return frame, nil
}

// decode reads one frame into m and returns its size. It returns io.EOF if there is none.
func decode(r io.Reader, m proto.Message) (int, error) {
	var head [frameHeader]byte
	if _, err := io.ReadFull(r, head[:]); errors.Is(err, io.ErrUnexpectedEOF) {
		return 0, errDamaged
	} else if err != nil {
		return 0, err
	}
	size := binary.LittleEndian.Uint32(head[:])
	if size == 0 || size > maxMessage { // a power loss can leave zeros, whose CRC is 0
		return 0, errDamaged
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); err != nil || crc32.ChecksumIEEE(body) != binary.LittleEndian.Uint32(head[4:]) {
		return 0, errDamaged
	}
	return frameHeader + len(body), proto.Unmarshal(body, m)
}

// load indexes the file, and cuts it off at the first damaged record. A file with an unknown header is set aside.
func (l *Log) load() error {
	f, err := os.OpenFile(l.path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	r := bufio.NewReader(io.LimitReader(f, maxFile))
	if err := l.loadHeader(r); err != nil {
		return errors.Join(fmt.Errorf("renaming it to %s.unreadable: %w", l.path, err), f.Close(), os.Rename(l.path, l.path+".unreadable"))
	}
	l.file = f
	for {
		var record droverv1.HistoryRecord
		size, err := decode(r, &record)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && record.GetPosition() <= l.position {
			err = errDamaged
		}
		if err != nil {
			return errors.Join(fmt.Errorf("at byte %d: %w", l.written, err), f.Truncate(int64(l.written)))
		}
		l.insert(&record, l.written, size)
		if record.GetSourcePosition() > 0 {
			l.noteReceived(&record)
		}
		l.position, l.written = record.GetPosition(), l.written+size
	}
}

func (l *Log) loadHeader(r *bufio.Reader) error {
	if line, _ := r.ReadSlice('\n'); string(line) != magic {
		return errors.New("it is damaged, or from a newer version of drover")
	}
	var h droverv1.HistoryHeader
	size, err := decode(r, &h)
	if err != nil {
		return err
	}
	l.created, l.written = h.GetCreated().AsTime(), len(magic)+size
	l.events.evicted, l.moves.evicted, l.events.evictedPosition = h.GetEventsEvicted(), h.GetMovesEvicted(), h.GetEvictedPosition()
	maps.Copy(l.received, h.GetReceived())
	return nil
}

// contents is the file and the pending bytes at one moment. It is valid while disk is held.
type contents struct {
	file    *os.File
	written int
	pending []byte
}

// contents returns the present contents. The caller holds disk and mu.
func (l *Log) contents() contents { return contents{l.file, l.written, l.pending} }

func (c contents) frame(e entry) ([]byte, error) {
	if at := int(e.offset) - c.written; at >= 0 {
		return c.pending[at : at+int(e.size)], nil
	}
	frame := make([]byte, e.size)
	_, err := c.file.ReadAt(frame, int64(e.offset))
	return frame, err
}

// flush appends the pending bytes to the file, or rewrites it. The caller holds disk.
func (l *Log) flush() error {
	l.mu.Lock()
	c := l.contents()
	size := c.written + len(c.pending)
	obsolete := size - l.events.bytes - l.moves.bytes
	l.mu.Unlock()
	if c.file == nil || obsolete > maxObsolete || size > maxFile {
		return l.rewrite()
	}
	if _, err := c.file.WriteAt(c.pending, int64(c.written)); err != nil { // the next attempt overwrites a partial write
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.written, l.pending = size, append([]byte(nil), l.pending[len(c.pending):]...)
	return nil
}

// rewrite replaces the file with one that has only the live records. The caller holds disk.
func (l *Log) rewrite() error {
	l.mu.Lock()
	c, live := l.contents(), slices.Concat(l.events.entries, l.moves.entries)
	header, err := encode(&droverv1.HistoryHeader{
		Created: timestamppb.New(l.created), EventsEvicted: l.events.evicted, MovesEvicted: l.moves.evicted,
		EvictedPosition: l.events.evictedPosition, Received: l.received,
	})
	l.mu.Unlock()
	if err != nil {
		return err
	}
	slices.SortFunc(live, byPosition)
	draft := l.path + durable.Draft
	f, err := os.OpenFile(draft, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	size, err := c.copyTo(f, header, live)
	if err == nil {
		err = os.Rename(draft, l.path)
	}
	if err != nil {
		return errors.Join(err, f.Close(), os.Remove(draft))
	}
	if c.file != nil {
		_ = c.file.Close() // it is deleted
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	for _, entries := range [][]entry{l.events.entries, l.moves.entries} {
		for i, e := range entries {
			if at, copied := slices.BinarySearchFunc(live, e, byPosition); copied {
				entries[i].offset = live[at].offset
			} else { // it was added meanwhile, and stays pending
				entries[i].offset = uint32(int(e.offset) - c.written - len(c.pending) + size)
			}
		}
	}
	l.file, l.written, l.pending = f, size, append([]byte(nil), l.pending[len(c.pending):]...)
	return nil
}

// copyTo fills a new file, updates the offsets in live, and returns the file's size.
func (c contents) copyTo(f *os.File, header []byte, live []entry) (size int, err error) {
	w := bufio.NewWriter(f) // Flush returns the first error of a write
	_, _ = w.Write(append([]byte(magic), header...))
	size = len(magic) + len(header)
	for i, e := range live {
		frame, err := c.frame(e)
		if err != nil {
			return 0, err
		}
		_, _ = w.Write(frame)
		live[i].offset, size = uint32(size), size+len(frame)
	}
	if err := w.Flush(); err != nil {
		return 0, err
	}
	if c.file == nil { // there is no older file to lose
		return size, nil
	}
	return size, f.Sync()
}

func byPosition(a, b entry) int { return cmp.Compare(a.position, b.position) }
