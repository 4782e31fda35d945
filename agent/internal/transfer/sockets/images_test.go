package sockets

import (
	"encoding/binary"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/checkpoint-restore/go-criu/v8/crit/images/fown"
	skopts "github.com/checkpoint-restore/go-criu/v8/crit/images/sk-opts"
	skpacket "github.com/checkpoint-restore/go-criu/v8/crit/images/sk-packet"
	skunix "github.com/checkpoint-restore/go-criu/v8/crit/images/sk-unix"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

func framed(message []byte) []byte {
	return append(binary.LittleEndian.AppendUint32(nil, uint32(len(message))), message...)
}

// socketEntry returns an entry of files.img for a stream socket whose ID is its inode.
func socketEntry(t testing.TB, inode, peer uint32) []byte {
	zero, zero64 := new(uint32), new(uint64)
	message, err := proto.Marshal(&skunix.UnixSkEntry{
		Id: &inode, Ino: &inode, Peer: &peer, Type: new(uint32(unix.SOCK_STREAM)), State: new(uint32(stateEstablished)), Name: []byte("/run/app\x00"),
		Flags: zero, Uflags: zero, Backlog: zero, Fown: &fown.FownEntry{Uid: zero, Euid: zero, Signum: zero, PidType: zero, Pid: zero},
		Opts: &skopts.SkOptsEntry{SoSndbuf: zero, SoRcvbuf: zero, SoSndTmoSec: zero64, SoSndTmoUsec: zero64, SoRcvTmoSec: zero64, SoRcvTmoUsec: zero64},
	})
	require.NoError(t, err)
	return framed(protowire.AppendBytes(protowire.AppendTag(nil, fileUnixSocket, protowire.BytesType), message))
}

// packetWithDescriptor returns an entry of sk-queues.img.
func packetWithDescriptor(t testing.TB, id uint32) []byte {
	message, err := proto.Marshal(&skpacket.SkPacketEntry{
		IdFor: &id, Length: new(uint32(1)), Scm: []*skpacket.ScmEntry{{Type: new(uint32(unix.SCM_RIGHTS)), Rights: []uint32{9}}},
	})
	require.NoError(t, err)
	return append(framed(message), '.')
}

func container(t *testing.T, name string, files, queues []byte) Container {
	c := Container{Name: name, Images: t.TempDir()}
	for image, entries := range map[string][]byte{"files.img": files, "sk-queues.img": queues} {
		require.NoError(t, os.WriteFile(filepath.Join(c.Images, image), append(make([]byte, 8), entries...), 0o600))
	}
	return c
}

// Preflight looks while the pod runs, so it can miss these.
func TestADumpThatCannotBeRestoredFailsByName(t *testing.T) {
	app := container(t, "app", socketEntry(t, 1, 2), nil)
	save := func(all ...Container) error { return (&Dump{Pod: Pod{Containers: all}, Unix: true}).Save() }
	require.NoError(t, save(app, container(t, "proxy", socketEntry(t, 2, 1), nil)))
	require.EqualError(t, save(app), "the unix socket /run/app of container app is connected to a process outside the pod")
	require.ErrorContains(t, save(app, container(t, "proxy", socketEntry(t, 2, 1), packetWithDescriptor(t, 2))),
		"descriptors from another container wait unread in the unix socket /run/app of container proxy")
}

// Checkpoints store the record, so this one must always open.
func TestTheFirstRecordStillOpens(t *testing.T) {
	r, found, err := Pod{Containers: []Container{{Images: "../../../../test/upgrade/testdata/sockets"}}}.readRecord()
	require.NoError(t, err)
	require.True(t, found)
	require.Equal(t, record{
		Loopback:    true,
		Provide:     true,
		UnixWaiting: map[uint32][]unixWaiting{4711: {{UID: 33, GID: 34, Messages: [][]byte{[]byte("one"), []byte("two")}}}},
		TCPWaiting: []tcpWaiting{
			{Client: netip.MustParseAddrPort("[::1]:40000"), Server: netip.MustParseAddrPort("[::1]:9000"), Data: []byte("three"), Shutdown: true},
		},
	}, r)
}

func TestARecordWithTooManyValuesIsNotDecoded(t *testing.T) {
	p := Pod{Containers: []Container{{Images: t.TempDir()}}}
	require.NoError(t, os.WriteFile(p.recordPath(), []byte(`{"tcp_waiting":[`+strings.Repeat("{},", maxRecordValues)+`{}]}`), 0o600))
	r, _, err := p.readRecord()
	require.ErrorContains(t, err, "too many connections")
	require.Empty(t, r.TCPWaiting)
}

func FuzzImages(f *testing.F) {
	f.Add(socketEntry(f, 1, 2), packetWithDescriptor(f, 1))
	f.Fuzz(func(t *testing.T, files, other []byte) {
		sockets, _ := parseSockets(files)
		_ = parseQueues(other, sockets)
		for _, s := range sockets {
			for _, p := range s.queue {
				require.Less(t, len(p.data), len(other))
			}
		}
		data, _, _ := parseSendQueue(other)
		require.LessOrEqual(t, len(data), len(other))
		_, _ = parseConnections(files, stateEstablished)
		segments, _ := unacknowledged(endpoints{}, other)
		require.LessOrEqual(t, len(segments), maxResentSegments)
		tcp := tcpSockets{connections: map[endpoints]tcpSocket{}}
		require.Equal(t, tcp.add(other) == nil, len(tcp.connections)+len(tcp.listeners) == 1)
	})
}
