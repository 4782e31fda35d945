package fill

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/drover-mesh/drover/agent/internal/detached"
)

// Container is one whose restore the pager serves.
type Container struct {
	Name string // as in the store
	Work string // CRIU's work directory for the restore: lazy-pages.socket comes there
}

// String is a container as the flag of `drover pager` has it.
func (c Container) String() string { return c.Name + "=" + c.Work }

// ParseContainer reads what String wrote.
func ParseContainer(s string) (Container, error) {
	name, work, ok := strings.Cut(s, "=")
	if !ok || name == "" || work == "" {
		return Container{}, fmt.Errorf("%q is not NAME=DIRECTORY", s)
	}
	return Container{Name: name, Work: work}, nil
}

// startWithin bounds how long a pager may take to start.
const startWithin = 10 * time.Second

// Start starts the pager of the sealed store in dir: command, which is `drover pager` or leads to it, with its arguments behind it,
// in a session of its own. It returns when lazy-pages.socket is in the work directory of each container: CRIU's restore may begin
// then. A store serves one restore of each container. The process outlives the caller.
func Start(ctx context.Context, dir string, containers []Container, command ...string) (*Pager, error) {
	w, err := Prepare(dir, command...)
	if err != nil {
		return nil, err
	}
	return w.Start(ctx, containers)
}

// Prepared is the process of a pager that doesn't serve yet: a program takes its time to start, which nobody has who waits for a
// restore. It ends with its caller.
type Prepared struct {
	dir    string
	cmd    *exec.Cmd
	heard  *os.File // what it says
	orders *os.File // names its containers; closed without any, it ends
}

// Prepare starts the process of a pager of the store in dir, which need not be there yet. Then either Start or Close is called.
func Prepare(dir string, command ...string) (_ *Prepared, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("starting a pager: %w", err)
		}
	}()
	heard, said, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer said.Close()
	obeyed, orders, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, heard.Close())
	}
	defer obeyed.Close()
	cmd := exec.Command(command[0], append(slices.Clone(command[1:]), "--dir", dir, "--wait")...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.Env, cmd.Dir = obeyed, said, said, detached.Environ(), "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, heard.Close(), orders.Close())
	}
	go func() { _ = cmd.Wait() }() // how it ends is seen by its socket
	return &Prepared{dir: dir, cmd: cmd, heard: heard, orders: orders}, nil
}

// Close ends the process.
func (w *Prepared) Close() error { return errors.Join(w.orders.Close(), w.heard.Close()) }

// Start lets the process serve the store, which is sealed by now; see [Start]. Nothing is left to be closed.
func (w *Prepared) Start(ctx context.Context, containers []Container) (*Pager, error) {
	if err := w.start(ctx, containers); err != nil {
		_ = w.cmd.Process.Kill() // unless it has ended
		return nil, fmt.Errorf("starting a pager: %w", err)
	}
	return &Pager{dir: w.dir}, nil
}

func (w *Prepared) start(ctx context.Context, containers []Container) error {
	defer w.heard.Close()
	var orders strings.Builder
	for _, c := range containers {
		orders.WriteString(c.String() + "\n")
	}
	_, err := io.WriteString(w.orders, orders.String())
	if err = errors.Join(err, w.orders.Close()); err != nil {
		return err
	}
	if err := w.heard.SetReadDeadline(time.Now().Add(startWithin)); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = w.heard.SetReadDeadline(time.Now()) })
	defer stop()
	line, err := io.ReadAll(w.heard)
	if text := strings.TrimSpace(string(line)); text != ready {
		return errors.Join(fmt.Errorf("it says %q", text), err)
	}
	return nil
}

// Await reads the orders of a pager that was prepared: which containers it serves. None are the order to end.
func Await(orders io.Reader) (containers []Container, err error) {
	debug.FreeOSMemory() // before the memory is locked, which it would stay
	secure()             // it takes its time only once, and as yet the pod runs
	text, err := io.ReadAll(io.LimitReader(orders, maxOrders))
	if err != nil {
		return nil, fmt.Errorf("waiting for the start of a pager: %w", err)
	}
	for line := range strings.Lines(string(text)) {
		c, err := ParseContainer(strings.TrimSuffix(line, "\n"))
		if err != nil {
			return nil, err
		}
		containers = append(containers, c)
	}
	return containers, nil
}

// maxOrders bounds what a pager reads of its orders, in bytes.
const maxOrders = 1 << 20

// ready is what a pager says once it serves.
const ready = "ready"
