package sockets

import (
	"encoding/binary"
	"math"
	"net/netip"
	"strings"
	"testing"

	tcpstream "github.com/checkpoint-restore/go-criu/v8/crit/images/tcp-stream"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/drover-mesh/drover/internal/inet"
)

func TestOnlyTheOldestDataInFlightIsResent(t *testing.T) {
	ends := endpoints{netip.MustParseAddrPort("10.88.0.5:80"), netip.MustParseAddrPort("10.88.0.6:4000")}
	const first = math.MaxUint32 - 3 // sequence numbers wrap
	resent := func(sent, unsent string) (data []string) {
		length := uint32(len(sent + unsent))
		message, err := proto.Marshal(&tcpstream.TcpStreamEntry{
			InqLen: new(uint32(6)), InqSeq: new(uint32(1000)), OutqLen: &length, OutqSeq: new(first + length), UnsqLen: new(uint32(len(unsent))),
			OptMask: new(uint32(1)), Timestamp: new(uint32(42)), MssClamp: new(uint32(12 + 5)), SndWscale: new(uint32),
			RcvWscale: new(uint32(2)), RcvWup: new(uint32(900)), RcvWnd: new(uint32(500)),
		})
		require.NoError(t, err)
		segments, err := unacknowledged(ends, append(framed(message), "unread"+sent+unsent...))
		require.NoError(t, err)
		for i, s := range segments {
			be := binary.BigEndian
			require.Equal(t, first+uint32(5*i), be.Uint32(s[4:]))
			require.EqualValues(t, 1000, be.Uint32(s[8:]))
			require.EqualValues(t, 100, be.Uint16(s[14:]), "the window ends where the peer was told")
			require.EqualValues(t, 42, be.Uint32(s[24:]))
			require.Zero(t, inet.TransportChecksum(ends.local.Addr(), ends.remote.Addr(), unix.IPPROTO_TCP, s))
			data = append(data, string(s[s[12]>>4*4:]))
		}
		return data
	}
	require.Empty(t, resent("", "later"))
	require.Equal(t, []string{"in fl", "ight"}, resent("in flight", "later"))
	require.Len(t, resent(strings.Repeat("x", 100), ""), maxResentSegments)
}
