package quorum

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// frameHead is the header size of a frame in a raft-wal segment: the type (one byte), three unused bytes, and the payload length
// or a checksum (four bytes, little-endian). The payload is padded to a multiple of this size.
const frameHead = 8

// repairLog repairs the last segment after a crash, in two cases that raft-wal 0.4 doesn't handle:
//
//   - A crash between filling a segment and starting the next leaves a segment that never accepts another entry.
//     repairLog starts the next segment.
//   - A partial write stays behind the last complete entry. It may be half an index, which is then read as a whole one,
//     or become parseable once a shorter entry overwrites its start. repairLog zeroes it.
func repairLog(dir string, vfs types.VFS, m *meta, size int) error {
	log, err := m.Load(dir)
	n := len(log.Segments)
	if err != nil || n == 0 || !log.Segments[n-1].SealTime.IsZero() {
		return err
	}
	tail := log.Segments[n-1]
	w, err := segment.NewFiler(dir, vfs).RecoverTail(tail)
	if errors.Is(err, os.ErrNotExist) { // it is created when the log is opened
		return nil
	}
	if err != nil {
		return err
	}
	last := w.LastIndex()
	_, index, err := w.Sealed()
	if err != nil || last < m.record().End.Index { // the damage goes beyond a crash
		return errors.Join(err, w.Close())
	}
	name := segment.FileName(tail)
	end, sealed, err := validEnd(dir, name, vfs, w)
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	if !sealed {
		return wipeAfter(dir, name, vfs, end)
	}
	segments := append([]types.SegmentInfo(nil), log.Segments...)
	segments[n-1].SealTime, segments[n-1].MaxIndex, segments[n-1].IndexStart = time.Now(), last, index
	log.Segments = append(segments, types.SegmentInfo{
		ID: log.NextSegmentID, BaseIndex: last + 1, MinIndex: last + 1, SizeLimit: uint32(size),
		Codec: wal.CodecBinaryV1, CreateTime: time.Now(),
	})
	log.NextSegmentID++
	return m.CommitState(log)
}

// validEnd returns the end of a segment's complete entries, or sealed if the segment is complete with its index.
func validEnd(dir, name string, vfs types.VFS, w types.SegmentWriter) (end int64, sealed bool, err error) {
	if w.LastIndex() == 0 {
		return 0, false, nil
	}
	at, err := w.(*segment.Writer).OffsetForFrame(w.LastIndex())
	if err != nil {
		return 0, false, err
	}
	f, err := vfs.OpenReader(dir, name)
	if err != nil {
		return 0, false, err
	}
	defer f.Close()
	var entry, next [frameHead]byte
	if _, err := f.ReadAt(entry[:], int64(at)); err != nil {
		return 0, false, err
	}
	length := int64(binary.LittleEndian.Uint32(entry[4:]))
	end = int64(at) + frameHead + (length+frameHead-1)/frameHead*frameHead
	if _, err := f.ReadAt(next[:], end); err != nil && !errors.Is(err, io.EOF) {
		return 0, false, err
	}
	switch next[0] {
	case segment.FrameCommit:
		return end + frameHead, false, nil
	case segment.FrameIndex:
		return 0, true, nil
	}
	return 0, false, fmt.Errorf("%w: a frame of type %d follows the last entry of %s", errDamaged, next[0], name)
}

// wipeAfter zeroes a file from end onwards.
func wipeAfter(dir, name string, vfs types.VFS, end int64) (err error) {
	f, err := vfs.OpenWriter(dir, name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	rest, err := io.ReadAll(io.NewSectionReader(f, end, segment.MaxEntrySize))
	if err != nil {
		return err
	}
	used := len(rest)
	for used > 0 && rest[used-1] == 0 {
		used--
	}
	if used == 0 {
		return nil
	}
	if _, err := f.WriteAt(make([]byte, used), end); err != nil {
		return err
	}
	return f.Sync()
}
