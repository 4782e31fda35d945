//go:build root

package criu

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

const (
	podAddress    = "10.99.7.5"
	clientAddress = "10.99.7.1"
	podPort       = "6379"
	podMemory     = 8 << 20
	podShared     = 4 << 20
	podReserved   = 8 << 40 // of address space, as MariaDB does
	// ballastVariable says how many MiB of random data the pod allocates and never touches again.
	ballastVariable = "DROVER_TEST_BALLAST"
	// sharedVariable says how many MiB of shared anonymous memory another pod has.
	sharedVariable = "DROVER_TEST_SHARED"
)

// servePod is the program in the container. It holds random data, and answers each line with the hash of that data and
// all lines so far. So any lost, duplicated or corrupted byte shows.
func servePod() int {
	data := make([]byte, podMemory)
	_, _ = rand.Read(data)
	if mib, err := strconv.Atoi(os.Getenv(ballastVariable)); err == nil {
		ballast, err := unix.Mmap(-1, 0, mib<<20+1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
		if err != nil {
			fmt.Println(err)
			return 1
		}
		_, _ = mathrand.NewChaCha8([32]byte{}).Read(ballast)
	}
	if _, err := unix.Mmap(-1, 0, podReserved, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON); err != nil {
		fmt.Println(err)
		return 1
	}
	if os.Getenv(workersVariable) != "" {
		if err := forkWorkers(); err != nil {
			fmt.Println(err)
			return 1
		}
	}
	config := net.ListenConfig{}
	config.SetMultipathTCP(false) // CRIU refuses it
	listener, err := config.Listen(context.Background(), "tcp4", ":"+podPort)
	if err != nil {
		fmt.Println(err)
		return 1
	}
	held, err := hold()
	if err != nil {
		fmt.Println(err)
		return 1
	}
	shared, named, err := share()
	if err != nil {
		fmt.Println(err)
		return 1
	}
	fmt.Printf("ready %x\n", sha256.Sum256(data))
	conn, err := listener.Accept()
	if err != nil {
		return 1
	}
	var sum [32]byte
	for in := bufio.NewReader(conn); ; {
		line, err := in.ReadBytes('\n')
		if err != nil {
			return 1
		}
		if string(line) == "mptcp\n" { // something that CRIU can't dump
			config.SetMultipathTCP(true)
			if _, err := config.Listen(context.Background(), "tcp4", ":6380"); err != nil {
				return 1
			}
		}
		if do := map[string]func() error{"sprawl\n": sprawl, "poll\n": pollDevice}[string(line)]; do != nil {
			err = do()
		}
		if err := errors.Join(err, held.check()); err != nil {
			fmt.Fprintln(conn, err)
			return 1
		}
		sum = sha256.Sum256(append(sum[:], line...))
		content := sha256.Sum256(slices.Concat(data, shared[:min(len(shared), podMemory)], named))
		if _, err := fmt.Fprintf(conn, "%x %x\n", sum, content); err != nil {
			return 1
		}
	}
}

// share creates shared memory with random data: an anonymous mapping and a memfd.
func share() (anonymous, named []byte, err error) {
	size := podShared
	if mib, err := strconv.Atoi(os.Getenv(sharedVariable)); err == nil {
		size = mib << 20
	}
	anonymous, err = unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, nil, err
	}
	fd, err := unix.MemfdCreate("pod", 0)
	if err == nil {
		err = unix.Ftruncate(fd, 1<<20)
	}
	if err == nil {
		named, err = unix.Mmap(fd, 0, 1<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	}
	random := mathrand.NewChaCha8([32]byte{1})
	_, _ = random.Read(anonymous)
	_, _ = random.Read(named)
	return anonymous, named, err
}

// client holds the only connection to the pod, and knows the expected answers.
type client struct {
	conn    net.Conn
	in      *bufio.Reader
	n       int
	sum     [32]byte
	content string
}

// dial connects from the client's network namespace.
func dial(t testing.TB) *client {
	t.Helper()
	type result struct {
		conn net.Conn
		err  error
	}
	done := make(chan result)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits and is not reused
		ns, err := netns.GetFromName(clientNS)
		if err == nil {
			err = netns.Set(ns)
		}
		var conn net.Conn
		if err == nil {
			dialer := net.Dialer{Timeout: patience}
			dialer.SetMultipathTCP(false)
			conn, err = dialer.Dial("tcp4", podAddress+":"+podPort)
		}
		done <- result{conn, err}
	}()
	r := <-done
	require.NoError(t, r.err)
	t.Cleanup(func() { r.conn.Close() })
	return &client{conn: r.conn, in: bufio.NewReader(r.conn)}
}

// ask checks that the pod is alive, has the same state, and uses the same connection.
func (c *client) ask(t testing.TB) {
	t.Helper()
	c.n++
	c.tell(t, fmt.Sprintf("line %d\n", c.n))
}

func (c *client) tell(t testing.TB, line string) {
	t.Helper()
	require.NoError(t, c.conn.SetDeadline(time.Now().Add(patience)))
	_, err := c.conn.Write([]byte(line))
	require.NoError(t, err, "the pod's connection")
	answer, err := c.in.ReadString('\n')
	require.NoError(t, err, "the pod's connection")
	c.acknowledge(t)
	c.sum = sha256.Sum256(append(c.sum[:], line...))
	var sum, content string
	_, err = fmt.Sscan(answer, &sum, &content)
	require.NoError(t, err)
	require.Equal(t, fmt.Sprintf("%x", c.sum), sum, "the pod has lost or doubled a line")
	if c.content == "" {
		c.content = content
	}
	require.Equal(t, c.content, content, "the pod's memory has changed")
}

// acknowledge sends the ACK that the kernel would delay. A dump needs sockets that no packet reaches: an ACK would empty the send queue
// after CRIU has measured it. The agent holds the pod's packets for that, and these tests have none in flight.
func (c *client) acknowledge(t testing.TB) {
	t.Helper()
	raw, err := c.conn.(*net.TCPConn).SyscallConn()
	require.NoError(t, err)
	require.NoError(t, raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1) }))
	require.NoError(t, err)
}

// silent proves that the pod doesn't answer.
func (c *client) silent(t *testing.T) {
	t.Helper()
	require.NoError(t, c.conn.SetReadDeadline(time.Now().Add(50*time.Millisecond)))
	_, err := c.in.Peek(1)
	var timeout net.Error
	require.ErrorAs(t, err, &timeout)
	require.True(t, timeout.Timeout(), "%v", err)
}
