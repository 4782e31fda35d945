package preflight

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netns"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

func TestParseMounts(t *testing.T) {
	mounts, err := parseMounts(strings.NewReader(`1065 1027 0:62 /a\040b /mnt/x\134y rw,relatime shared:7 master:3 - fuse.sshfs host:/dir rw,user_id=0
21 1 253:0 / / ro - ext4 /dev/root ro
22 21 0:30 / /no-source rw - tmpfs  rw
`))
	require.NoError(t, err)
	assert.Equal(t, map[uint64]mount{
		1065: {id: 1065, parent: 1027, dev: unix.Mkdev(0, 62), root: "/a b", point: `/mnt/x\y`, kind: "fuse.sshfs", shared: "7", master: "3"},
		21:   {id: 21, parent: 1, dev: unix.Mkdev(253, 0), root: "/", point: "/", kind: "ext4"},
		22:   {id: 22, parent: 21, dev: unix.Mkdev(0, 30), root: "/", point: "/no-source", kind: "tmpfs"},
	}, mounts)
	for _, bad := range []string{"x", "1 2 3:4 / / rw", "1 2 3 / / rw - ext4 x rw", "1 2 3:4 / / - ", " - "} {
		_, err := parseMounts(strings.NewReader(bad))
		assert.Error(t, err, bad)
	}
}

func TestParseWatch(t *testing.T) {
	w := parseWatch("inotify wd:3 ino:9e7e sdev:800013 mask:800afce ignored_mask:0 fhandle-bytes:8 fhandle-type:1 f_handle:7e9e0000640d1b6d\n")
	assert.Equal(t, node{unix.Mkdev(8, 0x13), 0x9e7e}, w.node)
	assert.Equal(t, int32(1), w.kind)
	assert.Equal(t, []byte{0x7e, 0x9e, 0, 0, 0x64, 0x0d, 0x1b, 0x6d}, w.handle)
	assert.Nil(t, parseWatch("inotify wd:3 ino:9e7e sdev:800013 mask:800afce ignored_mask:0 \n").handle, "the kernel tells none")
	assert.Equal(t, watch{}, parseWatch("inotify wd:3 ino:zz sdev:-1"))
}

func TestReservedSpace(t *testing.T) {
	assert.EqualValues(t, 8<<40, length("700000000000-780000000000"))
	assert.Zero(t, length("ffffffffff600000-ffffffffff601000"), "the kernel's")
}

// Private mappings count, even if they are only reserved. Shared mappings don't.
func TestSpaceOfAProcess(t *testing.T) {
	c := &container{checked: map[mapped]bool{}, mounts: map[uint64]mount{}}
	s, err := readStatus(os.Getpid())
	require.NoError(t, err)
	space := func() int64 {
		sc := &scanner{scans: true, reservations: true, objects: map[object][]*process{}}
		require.NoError(t, sc.checkMappings(&process{pid: os.Getpid(), container: c, status: s}))
		return sc.report.Space
	}
	before := space()
	for _, kind := range []int{unix.MAP_PRIVATE, unix.MAP_SHARED} {
		reserved, err := unix.Mmap(-1, 0, 64<<30, unix.PROT_NONE, kind|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
		require.NoError(t, err)
		defer func() { assert.NoError(t, unix.Munmap(reserved)) }()
	}
	assert.InDelta(t, 64<<30, space()-before, 4<<30)
}

// A server on [::] has an IPv6 socket, even if its clients use IPv4.
func TestSocketsOfIPv6(t *testing.T) {
	for address, six := range map[string]bool{"127.0.0.1:0": false, "[::]:0": true} {
		listener, err := net.Listen("tcp", address)
		require.NoError(t, err)
		file, err := listener.(*net.TCPListener).File()
		require.NoError(t, err)
		fd := int(file.Fd())
		link, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", fd))
		require.NoError(t, err)
		p := &process{pid: os.Getpid(), container: &container{}}
		sc := &scanner{ends: map[uint64]socketRef{1: {p, descriptor{fd, link}}}, uses: map[preserve.Kind][]*process{}}
		require.NoError(t, sc.checkSockets(netns.None()))
		assert.Equal(t, six, sc.report.IPv6, address)
		require.NoError(t, errors.Join(file.Close(), listener.Close()))
	}
}

// Mappings that the kernel never charges (Java's heap) or has already charged are ignored.
func TestReservations(t *testing.T) {
	for _, x := range []struct {
		protection, flags  int
		reserved, in1Piece int64
	}{
		{unix.PROT_NONE, 0, 64 << 30, 64 << 30},
		{unix.PROT_NONE, unix.MAP_NORESERVE, 64 << 30, 0},
		{unix.PROT_READ | unix.PROT_WRITE, unix.MAP_NORESERVE, 64 << 30, 0},
	} {
		mapping, err := unix.Mmap(-1, 0, 64<<30, x.protection, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|x.flags)
		require.NoError(t, err)
		s, err := readStatus(os.Getpid())
		require.NoError(t, err)
		sc := &scanner{scans: true, reservations: true, objects: map[object][]*process{}}
		require.NoError(t, sc.checkMappings(&process{pid: os.Getpid(), container: &container{checked: map[mapped]bool{}, mounts: map[uint64]mount{}}, status: s}))
		assert.GreaterOrEqual(t, sc.report.Reserved, x.reserved, "%+v", x)
		assert.InDelta(t, x.in1Piece, sc.report.Reservation, 1<<30, "%+v", x)
		require.NoError(t, unix.Munmap(mapping))
	}
}

func TestShadowStacks(t *testing.T) {
	for features, has := range map[string]bool{"": false, "shstk": true, "shstk wrss": true} {
		sc := &scanner{uses: map[preserve.Kind][]*process{}, report: Report{Private: map[string]int64{}}}
		s, err := readStatus(os.Getpid())
		require.NoError(t, err)
		s["x86_Thread_features"] = features
		require.NoError(t, sc.checkTask(&process{pid: os.Getpid(), container: &container{}, status: s}))
		assert.Equal(t, has, sc.report.ShadowStacks, features)
	}
}

func TestReadStatusAndStat(t *testing.T) {
	pid := os.Getpid()
	s, err := readStatus(pid)
	require.NoError(t, err)
	assert.Equal(t, os.Getppid(), s.number("PPid"))
	assert.Positive(t, s.bytes("VmSize"))
	assert.Contains(t, s.pids("NSpid"), pid)
	assert.Zero(t, s.number("no such field"))
	thread, err := readStat(pid, pid)
	require.NoError(t, err)
	assert.Equal(t, s["Name"], thread.name)
	assert.Contains(t, "RSD", string(thread.state))
	_, err = readStatus(1 << 22)
	assert.True(t, isGone(err), "%v", err)
}

// A process that exits during the scan counts as gone, not as an error.
func TestLinksOfExitingProcesses(t *testing.T) {
	for range 300 {
		cmd := exec.Command("true")
		require.NoError(t, cmd.Start())
		var waited errgroup.Group
		waited.Go(cmd.Wait)
		path := fmt.Sprintf("/proc/%d/ns/pid_for_children", cmd.Process.Pid)
		var err error
		for err == nil {
			_, err = readLink(path)
		}
		require.True(t, isGone(err), "%v", err)
		require.NoError(t, waited.Wait())
	}
}

// Malformed responses from the kernel are handled.
func TestParseSockets(t *testing.T) {
	for name, parse := range map[string]func([]byte) (socket, error){"inet": parseInet, "unix": parseUnix, "netlink": parseNetlink} {
		t.Run(name, func(t *testing.T) {
			for n := range 200 {
				garbage := make([]byte, n)
				for i := range garbage {
					garbage[i] = byte(i*7 + n)
				}
				assert.NotPanics(t, func() { _, _ = parse(garbage) })
			}
			_, err := parse(nil)
			require.ErrorIs(t, err, errShort)
		})
	}
	message := make([]byte, 16)
	message[0], message[1], message[2], message[4] = unix.AF_UNIX, unix.SOCK_STREAM, tcpListen, 9
	attribute := func(kind uint16, value string) {
		length := 4 + len(value)
		message = append(message, byte(length), 0, byte(kind), 0)
		message = append(message, value...)
		for len(message)%4 != 0 {
			message = append(message, 0)
		}
	}
	attribute(unixName, "\x00abstract")
	attribute(unixPending, "\x07\x00\x00\x00\x00\x00\x00\x00")
	attribute(unixShut, "\x03")
	s, err := parseUnix(message)
	require.NoError(t, err)
	assert.Equal(t, socket{family: unix.AF_UNIX, kind: unix.SOCK_STREAM, state: tcpListen, ino: 9, name: "@abstract", pending: []uint32{7, 0}, shut: 3}, s)
}

func TestWithin(t *testing.T) {
	assert.True(t, within("/etc", "/etc"))
	assert.True(t, within("/etc/a", "/etc"))
	assert.True(t, within("/etc", "/"))
	assert.False(t, within("/etcetera", "/etc"))
}
