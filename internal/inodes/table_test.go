package inodes

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
)

type recordingDevice struct {
	*bytes.Reader
	written int
}

func (d *recordingDevice) WriteAt(b []byte, _ int64) (int, error) {
	d.written += len(b)
	return len(b), nil
}

func FuzzInodeTable(f *testing.F) {
	image := make([]byte, 2*blockSize)
	for at, value := range map[int]uint32{superInodes: 16, superInodesPerGroup: 16, superLogBlockSize: 2, superInodeSize: inodeSize} {
		binary.LittleEndian.PutUint32(image[superStart+at:], value)
	}
	f.Add(image, uint64(12))
	f.Add(image, uint64(17))
	f.Fuzz(func(t *testing.T, image []byte, inode uint64) {
		device, want := &recordingDevice{Reader: bytes.NewReader(image)}, 0
		if writeBirths(device, []Birth{{Inode: inode, To: 1}}) == nil {
			want = inodeSize
		}
		require.Equal(t, want, device.written)
	})
}
