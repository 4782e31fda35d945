package criu

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/checkpoint-restore/go-criu/v8/crit/images/mm"
	stream "github.com/checkpoint-restore/go-criu/v8/crit/images/tcp-stream"
	"github.com/checkpoint-restore/go-criu/v8/crit/images/vma"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"
)

func TestDroppableMemoryBecomesPrivate(t *testing.T) {
	area := func(flags uint32) *vma.VmaEntry { return &vma.VmaEntry{Flags: &flags} }
	m := &mm.MmEntry{Vmas: []*vma.VmaEntry{area(unix.MAP_PRIVATE), area(mapDroppable | unix.MAP_ANONYMOUS)}}
	require.Equal(t, changed, withoutDroppable(m))
	require.EqualValues(t, unix.MAP_PRIVATE, m.Vmas[0].GetFlags())
	require.EqualValues(t, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE, m.Vmas[1].GetFlags())
	require.Equal(t, kept, withoutDroppable(m))
}

func TestClocksOfConnectionsGoOnInMilliseconds(t *testing.T) {
	dir := t.TempDir()
	image := func(timestamp uint32) []byte {
		zero := uint32(0)
		message, err := proto.Marshal(&stream.TcpStreamEntry{
			InqLen: &zero, InqSeq: &zero, OutqLen: &zero, OutqSeq: &zero, OptMask: &zero, SndWscale: &zero, MssClamp: &zero, Timestamp: &timestamp,
		})
		require.NoError(t, err)
		data := binary.LittleEndian.AppendUint32(make([]byte, imageHeaderSize), uint32(len(message)))
		return append(append(data, message...), "what was not sent yet"...)
	}
	for name, timestamp := range map[string]uint32{"tcp-stream-1.img": 1<<31 + 1, "tcp-stream-2.img": 4000} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), image(timestamp), 0o600))
	}
	for range 2 {
		require.NoError(t, fixTimestamps(dir))
		for name, timestamp := range map[string]uint32{"tcp-stream-1.img": 1 << 31, "tcp-stream-2.img": 4000} {
			data, err := os.ReadFile(filepath.Join(dir, name))
			require.NoError(t, err)
			require.Equal(t, image(timestamp), data)
		}
	}
}
