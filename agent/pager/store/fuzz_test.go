package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/zeebo/xxh3"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// FuzzReceive feeds a store arbitrary input. It fixes the frames' checksums, so that the code behind that check is reached.
func FuzzReceive(f *testing.F) {
	f.Add(wire(f, func(e *batch.Encoder) error {
		return errors.Join(e.Pages(run(web, 0x1000, 2), 1, append(page('a'), page('c')...)), e.Refs(run(db, 0, 2), 1),
			e.Delta(web, 0x1000, 3, 1, batch.AppendPatch(nil, page('a'), page('b'))), e.Zeros(run(db, 0x1000, 9)), e.Freed(run(db, 0, 1)), e.Absent(run(db, 0x7000, 3), 5), e.Ended(web))
	}))
	f.Fuzz(func(t *testing.T, stream []byte) {
		dir := t.TempDir()
		s, err := Create(filepath.Join(dir, "store"), 64*pager.PageSize)
		require.NoError(t, err)
		defer s.Close()
		reseal(stream)
		if s.Receive(context.Background(), bytes.NewReader(stream)) == nil {
			require.NoError(t, s.Seal(s.sum))
			o, err := Open(s.dir)
			require.NoError(t, err)
			for _, space := range o.Spaces() {
				v := o.View(space)
				for addr := uint64(0); ; {
					p, ok := v.Next(addr, 64)
					if !ok {
						break
					}
					require.NoError(t, o.Read(p.Slot, make([]byte, p.Pages*pager.PageSize)))
					addr = p.Start + uint64(p.Pages)*pager.PageSize
				}
				require.NoError(t, v.End())
			}
			require.NoError(t, o.Punch())
			require.NoError(t, o.Close())
		}
		require.LessOrEqual(t, size(t, s), int64(65*pager.PageSize))
		require.LessOrEqual(t, len(s.slots.hashes), 1)
		left, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Len(t, left, 1)
	})
}

// reseal recomputes the checksums of all frames.
func reseal(stream []byte) {
	const preamble, head = 16, 24
	for at, frame := preamble, uint64(0); at+head <= len(stream); frame++ {
		h := stream[at:]
		size := head + int(binary.LittleEndian.Uint32(h[12:])) + int(binary.LittleEndian.Uint32(h[16:]))
		if size > len(h) {
			return
		}
		binary.LittleEndian.PutUint64(h, xxh3.HashSeed(h[8:size], frame))
		at += size
	}
}

// The arrays of an accepted table cover the file exactly, so none of them points outside it.
func FuzzParseTable(f *testing.F) {
	l := layout{
		header: &header{Magic: magic, Version: version, Spaces: 1, Extents: 1, Entries: 1, Names: 3},
		spaces: make([]spaceRecord, 1), extents: make([]extent, 1), entries: []pager.Slot{1}, names: []byte("web"),
	}
	f.Add(bytes.Join(l.parts(), nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		data = bytes.Clone(data) // aligned, and ours to change
		if len(data) >= headerSize && at[header](data, 0).size() == len(data) {
			at[header](data, 0).Checksum = over(data).checksum()
		}
		if l, err := parse(data); err == nil {
			require.Equal(t, data, bytes.Join(l.parts(), nil))
		}
	})
}
