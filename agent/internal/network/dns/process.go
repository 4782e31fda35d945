package dns

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/task"
)

// firstSocket is the descriptor at which a resolver process has the first of [endpoints]. Later versions rely on that.
const firstSocket = 3

// Run is the main function of a resolver process. It reads a stream of [Config] from standard input, and keeps the last when that
// ends. It forwards to the servers in resolvConf. It returns after SIGTERM, once it has answered the queries that it has read.
func Run(ctx context.Context, lockPath, resolvConf string) error {
	signal.Ignore(unix.SIGHUP, unix.SIGPIPE)
	var serving sync.WaitGroup
	defer serving.Wait()
	ctx, stop := signal.NotifyContext(ctx, unix.SIGTERM)
	defer stop()

	s := &server{upstreams: func() []netip.AddrPort { return upstreamsIn(resolvConf) }}
	configs := json.NewDecoder(os.Stdin)
	if err := s.load(configs); err != nil {
		return err
	}
	go func() {
		for err := error(nil); err == nil; {
			err = s.load(configs)
		}
	}()
	for i, e := range endpoints() {
		if err := s.serve(ctx, &serving, firstSocket+i, e); err != nil {
			return fmt.Errorf("using the socket for %s: %w", e.addr, err)
		}
	}
	lock, err := os.OpenFile(lockPath, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := takeOver(ctx, lock); err != nil {
		return fmt.Errorf("replacing the previous resolver: %w", err)
	}
	<-ctx.Done()
	signal.Ignore(unix.SIGTERM) // the next resolver repeats it until it has the lock
	return nil
}

func (s *server) load(configs *json.Decoder) error {
	var c Config
	if err := configs.Decode(&c); err != nil {
		return fmt.Errorf("reading the zone from the agent: %w", err)
	}
	s.zone.Store(newZone(c))
	return nil
}

// serve starts to answer on an inherited socket. It leaves fd open, for the next agent to copy.
func (s *server) serve(ctx context.Context, serving *sync.WaitGroup, fd int, e endpoint) error {
	fd, err := unix.Dup(fd)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), "socket")
	defer f.Close()
	if e.kind == unix.SOCK_DGRAM {
		conn, err := net.FilePacketConn(f)
		if udp, ok := conn.(*net.UDPConn); ok {
			serving.Go(func() { s.serveUDP(ctx, udp) })
		}
		return err
	}
	listener, err := net.FileListener(f)
	if tcp, ok := listener.(*net.TCPListener); ok {
		serving.Go(func() { s.serveTCP(ctx, tcp) })
	}
	return err
}

// takeOver makes this process the node's resolver, which is whoever holds the lock. It tells the previous one to finish.
func takeOver(ctx context.Context, lock *os.File) error {
	const poll, timeout = 20 * time.Millisecond, 5 * time.Second
	for sig, began := unix.SIGTERM, time.Now(); ; {
		if err := unix.FcntlFlock(lock.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); !errors.Is(err, unix.EAGAIN) {
			return err
		}
		if time.Since(began) > timeout {
			sig = unix.SIGKILL
		}
		if _, err := signalHolder(lock.Name(), sig); err != nil || !task.Sleep(ctx, poll) {
			return err
		}
	}
}

// holder returns the PID of the node's resolver, or 0. Unlike a PID file, a lock is never stale.
func holder(lockPath string) (int, error) {
	f, err := os.Open(lockPath)
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	err = unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock)
	return max(int(lock.Pid), 0), err
}

func signalHolder(lockPath string, sig unix.Signal) (pid int, err error) {
	if pid, err = holder(lockPath); pid != 0 {
		err = unix.Kill(pid, sig)
	}
	if errors.Is(err, unix.ESRCH) {
		return 0, nil
	}
	return pid, err
}
