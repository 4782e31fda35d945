package preflight

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink/nl"
)

// No attribute crashes a parser or changes the socket's inode.
func FuzzSocketDiagnostics(f *testing.F) {
	f.Add(nl.NewRtAttr(inetULP, nl.NewRtAttr(inetULPName, []byte("tls\x00")).Serialize()).Serialize())
	f.Add(nl.NewRtAttr(unixName, []byte("\x00abstract")).Serialize())
	f.Add(nl.NewRtAttr(netlinkGroups, make([]byte, 8)).Serialize())
	f.Add(nl.NewRtAttr(unixShut, []byte{1}).Serialize()[:5]) // without its padding
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, family := range []struct {
			parse         func([]byte) (socket, error)
			header, inode int
		}{{parseInet, 72, 68}, {parseUnix, 16, 4}, {parseNetlink, 28, 16}} {
			if _, err := family.parse(data); len(data) < family.header {
				require.ErrorIs(t, err, errShort)
			}
			header := make([]byte, family.header)
			binary.NativeEndian.PutUint32(header[family.inode:], 7)
			if s, err := family.parse(append(header, data...)); err == nil {
				require.EqualValues(t, 7, s.ino)
			}
		}
	})
}
