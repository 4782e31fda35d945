package fence

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/detached"
)

// Find connects to all live fences of a node, and removes the sockets of dead ones. A node has one fence, or two while
// one takes over from the other. The caller closes them.
func Find(dir string) ([]*Fence, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("looking for fences: %w", err)
	}
	var all []*Fence
	for _, e := range entries {
		if e.Type() != os.ModeSocket {
			continue
		}
		path := filepath.Join(dir, e.Name())
		f, err := dial(path)
		if errors.Is(err, unix.ECONNREFUSED) || errors.Is(err, unix.ESRCH) { // it was killed
			err = os.Remove(path)
		} else if err == nil {
			all = append(all, f)
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return all, fmt.Errorf("looking for fences: %w", err)
		}
	}
	return all, nil
}

// startTimeout is how long a fence may take to start. That can be seconds on a host with a busy disk or CPU.
const startTimeout = 30 * time.Second

// Start starts a fence process in its own session, by running command with --dir and the socket directory appended. It
// returns when the fence is serving. The process outlives the caller.
func Start(ctx context.Context, dir string, command ...string) (*Fence, error) {
	f, err := start(ctx, dir, command)
	if err != nil {
		return nil, fmt.Errorf("starting a fence: %w", err)
	}
	return f, nil
}

func start(ctx context.Context, dir string, command []string) (*Fence, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	heard, said, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer heard.Close()
	cmd := exec.Command(command[0], append(slices.Clone(command[1:]), "--dir", dir)...)
	cmd.Stdout, cmd.Stderr, cmd.Env, cmd.Dir = said, said, detached.Environ(), "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = cmd.Start()
	_ = said.Close()
	if err != nil {
		return nil, err
	}
	go func() { _ = cmd.Wait() }() // its exit shows as the end of the connection
	if err := heard.SetReadDeadline(time.Now().Add(startTimeout)); err != nil {
		return nil, errors.Join(err, cmd.Process.Kill())
	}
	stop := context.AfterFunc(ctx, func() { _ = heard.SetReadDeadline(time.Now()) })
	defer stop()
	line, err := io.ReadAll(heard)
	if text := strings.TrimSpace(string(line)); text != ready {
		err = errors.Join(fmt.Errorf("unexpected output %q", text), err, cmd.Process.Kill())
		_ = os.Remove(socketPath(dir, cmd.Process.Pid)) // it may not have come that far
		_ = os.Remove(dir)                              // fails, harmlessly, while another fence has its socket there
		return nil, err
	}
	f, err := dial(socketPath(dir, cmd.Process.Pid))
	if err != nil {
		return nil, errors.Join(err, cmd.Process.Kill())
	}
	return f, nil
}
