package sockets

import (
	"encoding/binary"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/checkpoint-restore/go-criu/v8/crit/images/fown"
	skinet "github.com/checkpoint-restore/go-criu/v8/crit/images/sk-inet"
	skopts "github.com/checkpoint-restore/go-criu/v8/crit/images/sk-opts"
	tcpstream "github.com/checkpoint-restore/go-criu/v8/crit/images/tcp-stream"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// dumpedConnection returns a container whose only socket is an IPv4 connection with data to send.
func dumpedConnection(t *testing.T, ends endpoints, state uint32, unsent string) Container {
	zero, zero64, inode := new(uint32), new(uint64), new(uint32(7))
	words := func(a netip.AddrPort) []uint32 { return []uint32{binary.NativeEndian.Uint32(a.Addr().AsSlice())} }
	file, err := proto.Marshal(&skinet.InetSkEntry{
		Id: inode, Ino: inode, Family: new(uint32(unix.AF_INET)), Type: new(uint32(unix.SOCK_STREAM)), Proto: new(uint32(unix.IPPROTO_TCP)), State: &state,
		SrcAddr: words(ends.local), SrcPort: new(uint32(ends.local.Port())), DstAddr: words(ends.remote), DstPort: new(uint32(ends.remote.Port())),
		Flags: zero, Backlog: zero, Fown: &fown.FownEntry{Uid: zero, Euid: zero, Signum: zero, PidType: zero, Pid: zero},
		Opts: &skopts.SkOptsEntry{SoSndbuf: zero, SoRcvbuf: zero, SoSndTmoSec: zero64, SoSndTmoUsec: zero64, SoRcvTmoSec: zero64, SoRcvTmoUsec: zero64},
	})
	require.NoError(t, err)
	stream, err := proto.Marshal(&tcpstream.TcpStreamEntry{
		InqLen: zero, InqSeq: zero, OutqLen: new(uint32(len(unsent))), OutqSeq: zero, OptMask: zero, SndWscale: zero, MssClamp: zero,
	})
	require.NoError(t, err)
	c := container(t, "app", framed(protowire.AppendBytes(protowire.AppendTag(nil, fileInetSocket, protowire.BytesType), file)), nil)
	require.NoError(t, os.WriteFile(filepath.Join(c.Images, streamImage(*inode)), slices.Concat(make([]byte, 8), framed(stream), []byte(unsent)), 0o600))
	return c
}

func TestTheImagesSayWhichEndsWithinThePodAreSending(t *testing.T) {
	ends := func(local, remote string) endpoints {
		return endpoints{netip.MustParseAddrPort(local), netip.MustParseAddrPort(remote)}
	}
	busy, closing := ends("127.0.0.1:4000", "127.0.0.1:80"), ends("10.88.0.5:4001", "10.88.0.5:80")
	sending, err := Pod{Containers: []Container{
		dumpedConnection(t, busy, stateEstablished, "request"),
		dumpedConnection(t, endpoints{busy.remote, busy.local}, stateEstablished, ""),
		dumpedConnection(t, closing, stateFinWait1, "the rest"),
		dumpedConnection(t, ends("10.88.0.5:80", "10.88.0.6:4002"), stateEstablished, "for another pod"),
	}}.sendingAtDump(nil)
	require.NoError(t, err)
	require.ElementsMatch(t, []endpoints{busy, closing}, sending)
}
