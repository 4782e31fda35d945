// Package wrapper is drover-runtime, which containerd calls in place of runc for pods of drover's RuntimeClass.
//
// For a pod that is not moving, it records each container, adjusts its configuration so that it can be dumped, and becomes runc.
// During a move it keeps the kubelet from stopping or starting the pod. On the target it creates placeholders: processes that
// containerd takes for the containers, and under which the agent restores the real ones.
//
// It never talks to the agent, and is directed only by the files of package shim.
package wrapper

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/runc"
)

// The commands that the wrapper adds to those of runc.
const (
	monitorCommand = "drover-monitor"
	succeedCommand = "drover-succeed"
)

// Wrapper handles one command line.
type Wrapper struct {
	Store shim.Store
	Runc  string // the path of runc
}

// Run runs a runc command line and returns its exit code. It does not return if runc takes the place of this process.
func (w Wrapper) Run(args []string) int {
	c := parse(args)
	code, err := w.run(c)
	if failed, ok := err.(*exec.ExitError); ok { //nolint:errorlint // only the bare error means that runc has given its own reason
		return failed.ExitCode()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "drover:", err)
		c.log("error", err)
		return 1
	}
	return code
}

func (w Wrapper) run(c call) (int, error) {
	switch c.command {
	case succeedCommand:
		return 0, nil
	case monitorCommand:
		return w.monitor(c.id)
	case "create", "run":
		return 0, w.create(c)
	}
	container, known := w.Store.ContainerByID(c.id)
	if !known {
		if c.command == shim.RestoreCommand {
			return 0, fmt.Errorf("container %.80s is not a placeholder", c.id)
		}
		return 0, w.become(c.all)
	}
	return 0, w.handle(c, container)
}

// handle runs a command on a recorded container.
func (w Wrapper) handle(c call, container shim.Container) error {
	switch c.command {
	case "kill", "exec", "pause", "resume", "checkpoint":
		moving, err := w.Store.CopyOf(container.Pod)
		if err != nil {
			return err
		}
		// containerd kills a container that has exited before it deletes it, and reports the exit only after that.
		if moving.Guarded() && (c.command != "kill" || runs(container)) || moving.Phase == shim.Left && c.command == "exec" {
			return w.shield(c, moving, container)
		}
	case "start":
		_ = runc.Created(container.Root) // a sandbox or a placeholder has nothing to remove
	case "delete":
		if container.Monitor != 0 {
			return w.deletePlaceholder(c, container)
		}
		_ = os.Remove(w.Store.Path("ids", c.id)) // otherwise the agent removes it
	}
	if container.Monitor != 0 {
		return w.placeholder(c, container)
	}
	return w.become(c.all)
}

// runs reports whether the process that containerd takes for the container's init process may still exist.
func runs(container shim.Container) bool {
	if container.Monitor != 0 {
		return !errors.Is(container.Send(shim.Order{}), shim.ErrNoMonitor)
	}
	s, err := runc.ReadState(container.RuncRoot, container.ID)
	return s.Alive() || err != nil && !shim.Missing(err)
}

// shield answers a command that must not reach a pod that is moving, or has left.
//
// containerd takes a container for gone if the error of a kill says "no such process", "not running", "does not exist" or "already
// finished".
func (w Wrapper) shield(c call, moving shim.Copy, container shim.Container) error {
	if c.command == "kill" && moving.Phase == shim.Arriving {
		_ = os.WriteFile(w.Store.DisturbedFile(moving), nil, 0o600) // the kubelet tries again
	}
	if c.command != "exec" {
		return fmt.Errorf("pod %s/%s is being migrated, so %s has to wait until the migration has ended", moving.Namespace, moving.Name, c.command)
	}
	process, err := shim.ReadJSON[specs.Process](c.values["process"])
	member, _ := moving.Member(container.Name)
	if err == nil && !process.Terminal && slices.ContainsFunc(member.Commands, func(command []string) bool { return matches(command, process.Args) }) {
		return succeed(c.values["pid-file"])
	}
	if moving.Phase == shim.Left {
		return errors.New("the pod has left this node")
	}
	return fmt.Errorf("pod %s/%s is being migrated, and a new process would not move with it: try again when the migration has ended", moving.Namespace, moving.Name)
}

// matches reports whether args can be the command of a probe or hook. The kubelet replaces $(NAME) and $$ in that of a probe.
func matches(command, args []string) bool {
	return slices.EqualFunc(command, args, func(want, arg string) bool {
		if !strings.Contains(want, "$(") && !strings.Contains(want, "$$") {
			return arg == want
		}
		fixed, _, _ := strings.Cut(want, "$")
		return strings.HasPrefix(arg, fixed)
	})
}

// succeed starts a process that exits with code 0, in place of the one that containerd has asked for.
func succeed(pidFile string) error {
	cmd, err := self(succeedCommand)
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	return writePid(pidFile, cmd.Process.Pid)
}

// self returns a command that runs this program. Once this process has exited, containerd's shim is its parent.
func self(args ...string) (*exec.Cmd, error) {
	program, err := os.Executable()
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.SysProcAttr = "/", &unix.SysProcAttr{Setsid: true}
	return cmd, err
}

func writePid(file string, pid int) error {
	return durable.Replace(file, []byte(strconv.Itoa(pid)), 0o600)
}

// become replaces this process with runc.
func (w Wrapper) become(args []string) error {
	return fmt.Errorf("running %s: %w", w.Runc, unix.Exec(w.Runc, append([]string{w.Runc}, args...), os.Environ()))
}

// log adds an entry to runc's log, from which containerd takes the reason for a failure.
func (c call) log(level string, err error) {
	f, openErr := os.OpenFile(c.values["log"], os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if openErr != nil {
		return
	}
	defer f.Close()
	_ = json.NewEncoder(f).Encode(map[string]string{"level": level, "msg": "drover: " + err.Error(), "time": time.Now().Format(time.RFC3339)})
}
