package inet

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChecksumCarriesAndPads(t *testing.T) {
	require.Equal(t, ^uint16(0x0302), Checksum([]byte{0xff, 0xff, 0x00, 0x02, 0x03}))
}

func FuzzChecksum(f *testing.F) {
	f.Add([]byte("odd"))
	f.Fuzz(func(t *testing.T, data []byte) {
		data = data[:min(len(data), 64<<10)] // the largest packet
		require.Zero(t, Checksum(append(binary.BigEndian.AppendUint16(nil, Checksum(data)), data...)))
	})
}
