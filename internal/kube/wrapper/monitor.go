package wrapper

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/runc"
)

// ordersFd is the descriptor on which a monitor inherits its FIFO.
const ordersFd = 3

// A monitor is the process that containerd takes for the init process of a container that is restored. It runs runc restore when
// told to, as often as needed, and becomes the parent of the restored container. It exits with that container's exit code.
type monitor struct {
	Wrapper
	id        string
	container shim.Container // read at the first restore: it is recorded after the monitor has started

	attempt  int         // the process ID of runc restore, while that runs
	restored int         // the process ID of the container's init process
	exited   map[int]int // the exit codes of the children that have ended during the attempt
	next     *shim.Order // a restore that waits for the end of the attempt
	exit     *int
}

// monitor runs until the container has ended, and returns its exit code.
func (w Wrapper) monitor(id string) (int, error) {
	unix.CloseOnExec(ordersFd)
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return 0, fmt.Errorf("becoming a subreaper: %w", err)
	}
	// The other signals are caught because runc would inherit it if they were ignored. A container is stopped by runc kill.
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, unix.SIGCHLD, unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGPIPE)
	orders := make(chan shim.Order)
	go readOrders(os.NewFile(ordersFd, shim.OrdersFile), orders) // ends with the process

	m := &monitor{Wrapper: w, id: id, exited: map[int]int{}}
	for {
		select {
		case o := <-orders:
			if m.exit = cmp.Or(m.exit, o.Exit); o.Restore != nil {
				m.next = &o
			}
		case <-signals:
		}
		m.reap()
		if code, ended := m.exited[m.restored]; ended {
			return code, nil
		}
		if m.exit != nil && m.attempt == 0 && m.restored == 0 {
			return *m.exit, nil
		}
		if m.next != nil && m.attempt == 0 {
			m.restore(*m.next)
			m.next = nil
		}
	}
}

// readOrders passes on each line that is an order.
func readOrders(r io.Reader, orders chan<- shim.Order) {
	for lines := bufio.NewScanner(r); lines.Scan(); {
		var o shim.Order
		if json.Unmarshal(lines.Bytes(), &o) == nil {
			orders <- o
		}
	}
}

// reap collects the children that have ended, and concludes an attempt whose runc is among them.
func (m *monitor) reap() {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WNOHANG, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if pid <= 0 {
			break
		}
		if m.exited[pid] = status.ExitStatus(); status.Signaled() {
			m.exited[pid] = 128 + int(status.Signal())
		}
	}
	code, ended := m.exited[m.attempt]
	if !ended {
		return
	}
	m.attempt = 0
	if s, err := runc.ReadState(m.container.RuncRoot, m.id); code == 0 && err == nil {
		m.restored = s.Pid
		return
	}
	_ = m.discard(m.container) // the next attempt tries again, and reports it
}

// restore starts runc restore, and answers with its process ID or with an error.
func (m *monitor) restore(o shim.Order) {
	container, known := m.Store.ContainerByID(m.id)
	if !known {
		return
	}
	m.container = container
	answer := ""
	if err := m.startRunc(o); err != nil {
		answer = err.Error()
	} else {
		answer = strconv.Itoa(m.attempt)
	}
	_ = durable.Replace(container.RunFile(shim.AttemptFile), []byte(answer), 0o600) // otherwise the caller times out
}

func (m *monitor) startRunc(o shim.Order) error {
	if m.restored != 0 {
		return errors.New("the container runs already")
	}
	log := m.container.RunFile(shim.RuncLogFile)
	if err := errors.Join(m.discard(m.container), os.RemoveAll(log)); err != nil {
		return err
	}
	small := uintptr(0)
	if o.SmallPages {
		small = 1
	}
	if err := unix.Prctl(unix.PR_SET_THP_DISABLE, small, 0, 0, 0); err != nil {
		return fmt.Errorf("disabling transparent huge pages: %w", err)
	}
	// CRIU restores every OOM score adjustment but 0, so such a process would inherit that of containerd's shim.
	const scoreFile = "/proc/self/oom_score_adj"
	if score, err := os.ReadFile(scoreFile); err == nil && os.WriteFile(scoreFile, []byte("0"), 0) == nil {
		defer func() { _ = os.WriteFile(scoreFile, score, 0) }()
	}
	cmd := exec.Command(m.Runc, slices.Concat(
		m.container.Options, []string{"--log", log, "--log-format", "json", "restore", "--detach", "--bundle", m.container.RunFile("")},
		o.Restore, []string{m.id})...)
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = append(os.Environ(), o.Env...), os.Stdin, os.Stdout, os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	clear(m.exited)
	m.attempt = cmd.Process.Pid
	return cmd.Process.Release() // reap waits for it
}

// launchTimeout limits how long a monitor may take to start runc. An earlier attempt may still be ending.
const launchTimeout = 10 * time.Second

// launch has a placeholder's monitor start runc restore. args are the options that the agent would give to conmon. When launch
// returns, [shim.AttemptFile] names a process that runs until the restore has failed or the container has resumed.
func launch(container shim.Container, args []string) error {
	o := shim.Order{Restore: restoreOptions(args), Env: []string{"PATH=" + os.Getenv("PATH"), "DROVER_GATE=" + os.Getenv("DROVER_GATE")}}
	if off, err := unix.PrctlRetInt(unix.PR_GET_THP_DISABLE, 0, 0, 0, 0); err == nil && off != 0 {
		o.SmallPages = true
	}
	file := container.RunFile(shim.AttemptFile)
	if err := os.RemoveAll(file); err != nil {
		return err
	}
	if err := container.Send(o); err != nil {
		return err
	}
	for deadline := time.Now().Add(launchTimeout); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		answer, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		pid, err := strconv.Atoi(string(answer))
		if err != nil {
			return errors.Join(errors.New(string(answer)), os.Remove(file))
		}
		// The agent recognizes the process by its command line, which is empty for a moment during exec.
		if line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); err != nil || len(line) > 0 {
			return nil
		}
	}
	return fmt.Errorf("the placeholder of container %s has not started runc within %s", container.Name, launchTimeout)
}

// restoreOptions turns conmon's options for a restore into runc's.
func restoreOptions(args []string) []string {
	options := []string{}
	for _, arg := range args {
		if arg == "--restore" {
			arg = "--image-path"
		}
		options = append(options, strings.TrimPrefix(arg, "--runtime-opt="))
	}
	return options
}
