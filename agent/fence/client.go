package fence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// answerTimeout is how long a fence may take to answer.
const answerTimeout = 2 * time.Second

// Fence is the agent's client for a fence process. Its methods are safe for concurrent use. When one returns nil, the
// fence has carried out the request. The process outlives the client.
type Fence struct {
	conn    *net.UnixConn
	answers chan []byte
	gone    chan struct{} // closed when the connection ends
	process int           // pidfd of the process
	path    string        // of its socket

	mu sync.Mutex // held from a request to its answer
}

// dial connects to the fence that listens on a socket.
func dial(path string) (*Fence, error) {
	conn, err := net.DialUnix("unixpacket", nil, &net.UnixAddr{Name: path, Net: "unixpacket"})
	if err != nil {
		return nil, fmt.Errorf("connecting to the fence: %w", err)
	}
	process, err := processOf(conn)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("connecting to the fence: %w", err), conn.Close())
	}
	f := &Fence{conn: conn, answers: make(chan []byte, 1), gone: make(chan struct{}), process: process, path: path}
	go f.receive()
	return f, nil
}

// processOf returns a pidfd of the process at the other end; see pidfd_open(2).
func processOf(conn *net.UnixConn) (fd int, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return -1, err
	}
	var peer *unix.Ucred
	var asked error
	if err := raw.Control(func(fd uintptr) { peer, asked = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }); err != nil {
		return -1, err
	}
	if asked != nil {
		return -1, asked
	}
	return unix.PidfdOpen(int(peer.Pid), 0)
}

func (f *Fence) receive() {
	defer close(f.gone)
	buf := make([]byte, maxMessage)
	for {
		n, err := f.conn.Read(buf)
		if err != nil || n == 0 {
			return
		}
		select {
		case f.answers <- append([]byte(nil), buf[:n]...):
		default: // an answer without a request
			return
		}
	}
}

// Gone is closed when the process has exited, or was abandoned because it didn't answer.
func (f *Fence) Gone() <-chan struct{} { return f.gone }

// Close closes the connection and leaves the process running. f must not be used afterwards.
func (f *Fence) Close() error {
	err := f.conn.Close()
	<-f.gone
	return errors.Join(err, unix.Close(f.process))
}

// Kill kills the process in any state. An unresponsive fence would otherwise still freeze its pods. It is not an error
// if the process has already exited.
func (f *Fence) Kill() error {
	if err := unix.PidfdSendSignal(f.process, unix.SIGKILL, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("killing the fence: %w", err)
	}
	if err := os.Remove(f.path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("removing the socket of a fence: %w", err)
	}
	return nil
}

// Hold puts a pod under the fence, or updates its cgroups. cgroups are directories, and freezing them must stop the
// whole pod. Without a valid lease the pod is frozen at once.
func (f *Fence) Hold(ctx context.Context, uid string, cgroups ...string) (Status, error) {
	return f.call(ctx, request{Op: opHold, UID: uid, Cgroups: cgroups})
}

// Drop removes a pod from the fence. A frozen pod stays frozen. An unknown pod is not an error.
func (f *Fence) Drop(ctx context.Context, uid string) (Status, error) {
	return f.call(ctx, request{Op: opDrop, UID: uid})
}

// Lease sets when the node's lease expires. Frozen pods stay frozen.
func (f *Fence) Lease(ctx context.Context, end Instant) (Status, error) {
	return f.call(ctx, request{Op: opLease, Lease: &end})
}

// Thaw resumes a pod that the fence has frozen. It fails without a valid lease.
func (f *Fence) Thaw(ctx context.Context, uid string) (Status, error) {
	return f.call(ctx, request{Op: opThaw, UID: uid})
}

// Status returns the state of the fence and its pods.
func (f *Fence) Status(ctx context.Context) (Status, error) {
	return f.call(ctx, request{Op: opStatus})
}

// End asks the process to exit. A fence that has pods refuses unless force is set.
func (f *Fence) End(ctx context.Context, force bool) error {
	_, err := f.call(ctx, request{Op: opEnd, Force: force})
	return err
}

// call sends a request and waits for its answer. A fence that doesn't answer is abandoned, because a late answer would
// be taken for that of the next request.
func (f *Fence) call(ctx context.Context, r request) (Status, error) {
	text, err := json.Marshal(r)
	if err != nil {
		return Status{}, err
	}
	if len(text) > maxMessage {
		return Status{}, fmt.Errorf("asking the fence to %s: a request of %d bytes is too large", r.Op, len(text))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	// Ignore the caller's cancellation: only a slow fence is a reason to abandon it.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), answerTimeout)
	defer cancel()
	if _, err := f.conn.Write(text); err != nil {
		return Status{}, fmt.Errorf("asking the fence to %s: %w", r.Op, err)
	}
	got, err := f.await(ctx)
	if err != nil {
		return Status{}, fmt.Errorf("asking the fence to %s: %w", r.Op, err)
	}
	var a answer
	if err := json.Unmarshal(got, &a); err != nil {
		return Status{}, errors.Join(fmt.Errorf("reading the fence's answer: %w", err), f.conn.Close())
	}
	if a.Error != "" {
		return a.Status, fmt.Errorf("asking the fence to %s: %s", r.Op, a.Error)
	}
	return a.Status, nil
}

func (f *Fence) await(ctx context.Context) ([]byte, error) {
	select {
	case got := <-f.answers:
		return got, nil
	case <-f.gone:
	case <-ctx.Done():
		return nil, errors.Join(ctx.Err(), f.conn.Close())
	}
	select {
	case got := <-f.answers: // its last answer
		return got, nil
	default:
		return nil, errors.New("it has ended")
	}
}
