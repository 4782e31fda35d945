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

	"github.com/drover-mesh/drover/agent/internal/sys/detached"
)

// Container is a container whose restore the pager serves.
type Container struct {
	Name string // as in the store
	Work string // CRIU's work directory for the restore, where lazy-pages.socket is created
}

// String formats c as a flag value for `drover pager`.
func (c Container) String() string { return c.Name + "=" + c.Work }

// ParseContainer parses the output of String.
func ParseContainer(s string) (Container, error) {
	name, work, ok := strings.Cut(s, "=")
	if !ok || name == "" || work == "" {
		return Container{}, fmt.Errorf("%q is not NAME=DIRECTORY", s)
	}
	return Container{Name: name, Work: work}, nil
}

// startWithin bounds how long a pager may take to start.
const startWithin = 10 * time.Second

// Start starts a pager for the sealed store in dir, in a new session. command must run `drover pager`; Start appends the
// arguments. It returns once lazy-pages.socket exists in each container's work directory, so that CRIU's restore can begin. A
// store serves one restore of each container. The process outlives the caller.
func Start(ctx context.Context, dir string, containers []Container, command ...string) (*Pager, error) {
	w, err := Prepare(dir, command...)
	if err != nil {
		return nil, err
	}
	return w.Start(ctx, containers)
}

// Prepared is a pre-started pager process that does not serve yet. It keeps the program's startup time out of the downtime. It
// exits when its caller does.
type Prepared struct {
	dir    string
	late   bool // it learns dir from its orders
	cmd    *exec.Cmd
	heard  *os.File // its output
	orders *os.File // receives the list of containers; the process exits if the list is empty
}

// Prepare pre-starts a pager for the store in dir, which need not exist yet. The caller must then call Start or Close.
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
	go func() { _ = cmd.Wait() }() // the socket shows how it exited
	return &Prepared{dir: dir, cmd: cmd, heard: heard, orders: orders}, nil
}

// Assign gives a store to a pager that was prepared without a dir. That pager must call [AwaitSpare].
func (w *Prepared) Assign(dir string) { w.dir, w.late = dir, true }

// Close ends the process.
func (w *Prepared) Close() error { return errors.Join(w.orders.Close(), w.heard.Close()) }

// Start makes the process serve the store, which must be sealed by now; see [Start]. Close is not needed afterwards.
func (w *Prepared) Start(ctx context.Context, containers []Container) (*Pager, error) {
	if err := w.start(ctx, containers); err != nil {
		_ = w.cmd.Process.Kill() // it may have exited already
		return nil, fmt.Errorf("starting a pager: %w", err)
	}
	return &Pager{dir: w.dir}, nil
}

func (w *Prepared) start(ctx context.Context, containers []Container) error {
	defer w.heard.Close()
	var orders strings.Builder
	if w.late {
		orders.WriteString(w.dir + "\n")
	}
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

// Await reads the containers that a pre-started pager is to serve. An empty list means that the pager should exit.
func Await(orders io.Reader) (containers []Container, err error) {
	text, err := awaitOrders(orders)
	if err != nil {
		return nil, err
	}
	return parseContainers(text)
}

// AwaitSpare is [Await] for a pager that was prepared without a dir.
func AwaitSpare(orders io.Reader) (dir string, containers []Container, err error) {
	text, err := awaitOrders(orders)
	if err != nil {
		return "", nil, err
	}
	dir, text, _ = strings.Cut(text, "\n")
	containers, err = parseContainers(text)
	return dir, containers, err
}

func awaitOrders(orders io.Reader) (string, error) {
	debug.FreeOSMemory() // before memory is locked, after which it could not be freed
	secure()             // only the first call is slow, and the pod is still running now
	text, err := io.ReadAll(io.LimitReader(orders, maxOrders))
	if err != nil {
		return "", fmt.Errorf("waiting for the start of a pager: %w", err)
	}
	return string(text), nil
}

func parseContainers(text string) (containers []Container, err error) {
	for line := range strings.Lines(text) {
		c, err := ParseContainer(strings.TrimSuffix(line, "\n"))
		if err != nil {
			return nil, err
		}
		containers = append(containers, c)
	}
	return containers, nil
}

// maxOrders limits the size of the container list in bytes.
const maxOrders = 1 << 20

// ready is the line that a pager prints once it serves.
const ready = "ready"
