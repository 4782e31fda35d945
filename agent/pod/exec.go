package pod

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/creack/pty"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/detached"
)

// Exec describes an additional command to run in a container, with the container's user, environment and limits.
type Exec struct {
	Command        []string
	TTY            bool      // allocate a terminal, which merges stdout and stderr
	Stdin          io.Reader // nil for none
	Stdout, Stderr io.Writer
	Sizes          <-chan Size // terminal size changes; may be nil
	// Used gets the CPU time that the command and runc have used, when they have ended. It may be nil.
	Used func(time.Duration)
}

// Size is the size of a terminal, in characters.
type Size struct{ Rows, Columns int }

// ErrNotRunning means that a container has no process, or is frozen.
var ErrNotRunning = errors.New("the container is not running")

// exitGrace is how long a command may take to exit after its caller has gone.
const exitGrace = 2 * time.Second

// Exec runs a command in a container and returns its exit code, or 128 + n after signal n. Cancelling ctx ends the
// command. Exec does not wait for a pending read of Stdin.
func (r *Runtime) Exec(ctx context.Context, uid, container string, e Exec) (int, error) {
	code, err := r.exec(ctx, uid, container, e)
	if err != nil {
		return 0, fmt.Errorf("running %s in container %s: %w", e.Command[0], container, err)
	}
	return code, nil
}

func (r *Runtime) exec(ctx context.Context, uid, container string, e Exec) (int, error) {
	s, err := r.spec(uid)
	if err != nil {
		return 0, err
	}
	status, err := r.containerStatus(s, container)
	if err != nil {
		return 0, err
	}
	if status.Phase != Running {
		return 0, fmt.Errorf("%w: it is %s", ErrNotRunning, status.Phase)
	}
	dir, err := os.MkdirTemp(r.container(uid, container).run, "exec-")
	if err != nil {
		return 0, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	x := &execution{pidFile: filepath.Join(dir, "pid"), log: filepath.Join(dir, "log")}
	args, err := r.runcIn(uid, container, dir)
	if err != nil {
		return 0, err
	}
	args = append(args, "--log", x.log, "--log-format", "json", "exec", "--pid-file", x.pidFile)
	if e.TTY {
		args = append(args, "--tty")
	}
	args = append(append(args, containerID(uid, container)), e.Command...)
	x.cmd = exec.Command(args[0], args[1:]...)
	x.cmd.Env = detached.Environ()
	defer func() {
		if ended := x.cmd.ProcessState; ended != nil && e.Used != nil { // runc has reaped the command, so this includes it
			e.Used(ended.UserTime() + ended.SystemTime())
		}
	}()
	if e.TTY {
		return x.onTerminal(ctx, e)
	}
	return x.onPipes(ctx, e)
}

// execution is a running command.
type execution struct {
	cmd          *exec.Cmd
	pidFile, log string
}

// onTerminal runs the command on a new terminal, which runc relays to one in the container.
func (x *execution) onTerminal(ctx context.Context, e Exec) (int, error) {
	terminal, err := pty.Start(x.cmd)
	if err != nil {
		return 0, err
	}
	over := make(chan struct{})
	var following sync.WaitGroup
	following.Go(func() {
		for {
			select {
			case s := <-e.Sizes:
				_ = pty.Setsize(terminal, &pty.Winsize{Rows: uint16(s.Rows), Cols: uint16(s.Columns)})
			case <-over:
				return
			}
		}
	})
	if e.Stdin != nil {
		go func() { _, _ = io.Copy(terminal, e.Stdin) }() // ends at the end of Stdin, or when the terminal is closed
	}
	stop := context.AfterFunc(ctx, x.end)
	_, _ = io.Copy(e.Stdout, terminal) // ends with EIO when the last process closes the terminal
	code, err := x.wait(ctx)
	stop()
	close(over)
	following.Wait()
	terminal.Close()
	return code, err
}

func (x *execution) onPipes(ctx context.Context, e Exec) (int, error) {
	x.cmd.Stdout, x.cmd.Stderr = e.Stdout, e.Stderr
	x.cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	x.cmd.WaitDelay = exitGrace // its children may keep the pipes open
	var input io.WriteCloser
	if e.Stdin != nil {
		var err error
		if input, err = x.cmd.StdinPipe(); err != nil {
			return 0, err
		}
	}
	if err := x.cmd.Start(); err != nil {
		return 0, err
	}
	if input != nil {
		go func() { // ends at the end of Stdin, or when the command exits and closes the pipe
			_, _ = io.Copy(input, e.Stdin)
			input.Close()
		}()
	}
	defer context.AfterFunc(ctx, x.end)()
	return x.wait(ctx)
}

// wait waits for the command and returns its exit code.
func (x *execution) wait(ctx context.Context) (int, error) {
	err := x.cmd.Wait()
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil
	}
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		return 0, err
	}
	if _, began := readPid(x.pidFile); began != nil {
		return 0, errors.New(lastRuncError(x.log))
	}
	state := x.cmd.ProcessState.Sys().(syscall.WaitStatus)
	if state.Signaled() {
		return 128 + int(state.Signal()), nil
	}
	return state.ExitStatus(), nil
}

// end stops a command whose caller has gone: first with SIGHUP, then with SIGKILL.
func (x *execution) end() {
	pid, err := readPid(x.pidFile)
	if err != nil || pid <= 1 {
		_ = x.cmd.Process.Kill()
		return
	}
	_ = unix.Kill(-pid, unix.SIGHUP) // runc makes it the leader of a process group
	limit, cancel := context.WithTimeout(context.Background(), exitGrace)
	defer cancel()
	if detached.Wait(limit, pid) != nil {
		_ = unix.Kill(-pid, unix.SIGKILL)
	}
}
