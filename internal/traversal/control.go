package traversal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"time"
)

const (
	// maxControl limits a plan or a status. That is enough for 20,000 peers.
	maxControl     = 16 << 20
	controlTimeout = 5 * time.Second
)

// A Process is a [Bind] or a [Relay].
type Process interface {
	Set(Plan)
	Status() Status
}

// request is what an agent sends on a connection. The answer is a Status.
type request struct {
	Plan *Plan `json:"plan,omitempty"`
	Exit bool  `json:"exit,omitempty"`
}

// ListenControl replaces the socket at path. Its directory must be root's alone, because plans hold private keys.
func ListenControl(path string) (net.Listener, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("opening the control socket: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// Serve answers an agent's requests, until it is told to exit or the listener is closed.
func Serve(l net.Listener, p Process) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			var r request
			if json.NewDecoder(io.LimitReader(c, maxControl)).Decode(&r) == nil {
				if r.Plan != nil {
					p.Set(*r.Plan)
				}
				_ = json.NewEncoder(c).Encode(p.Status()) // the agent asks again
			}
			if r.Exit {
				_ = l.Close()
				return // the connection ends with the process
			}
			_ = c.Close()
		}()
	}
}

// Call gives the process at a socket a plan, unless that is nil, and returns its status.
func Call(ctx context.Context, path string, p *Plan) (Status, error) {
	return call(ctx, path, request{Plan: p})
}

// Stop ends the process at a socket, and waits for that. It does nothing if there is none.
func Stop(ctx context.Context, path string) error {
	if _, err := call(ctx, path, request{Exit: true}); !errors.Is(err, ErrNotRunning) {
		return err
	}
	return nil
}

// ErrNotRunning means that no process listens at a socket.
var ErrNotRunning = errors.New("its process is not running")

func call(ctx context.Context, path string, r request) (s Status, err error) {
	c, err := (&net.Dialer{Timeout: controlTimeout}).DialContext(ctx, "unix", path)
	if err != nil {
		return s, fmt.Errorf("%w: %w", ErrNotRunning, err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(controlTimeout)) // a failure shows in the write
	if err = json.NewEncoder(c).Encode(r); err == nil {
		err = json.NewDecoder(io.LimitReader(c, maxControl)).Decode(&s)
	}
	if err == nil && r.Exit {
		_, err = io.Copy(io.Discard, c)
	}
	if err != nil {
		return s, fmt.Errorf("asking the process at %s: %w", path, err)
	}
	return s, nil
}
