package pod

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/detached"
)

// maxLog is the size in bytes at which conmon rotates a container's log.
const maxLog = 32 << 20

// command returns the conmon command line for a container. conmon daemonizes, starts the container (or restores it,
// with --restore), waits for it to exit, and writes the exit code.
//
// conmon gets no pipe to the agent (_OCI_SYNCPIPE). It exits when it can't write to that pipe, so if the agent died at
// the wrong moment, nobody would read the pod's output. The pid file gives the same information.
func (r *Runtime) command(s Spec, container string) []string {
	p, id := r.container(s.UID, container), containerID(s.UID, container)
	args := append(r.cgroups.detachPrefix(),
		r.conmon, "--cid", id, "--cuuid", id, "--name", s.Name+"."+container,
		"--runtime", r.runc, "--runtime-arg=--root", "--runtime-arg="+r.runcRoot(), "--runtime-arg=--log", "--runtime-arg="+p.runcLog(),
		"--runtime-arg=--log-format", "--runtime-arg=json",
		"--bundle", p.bundle, "--container-pidfile", p.pid(), "--conmon-pidfile", p.conmonPid(),
		"--log-path", "k8s-file:"+p.log(), "--log-size-max", fmt.Sprint(maxLog), "--exit-dir", r.exits(), "--full-attach",
		"--persist-dir", p.bundle,
	)
	for _, option := range r.cgroups.runtimeOptions() {
		args = append(args, "--runtime-arg="+option)
	}
	return args
}

// monitor starts conmon and waits until it has created the container.
func (r *Runtime) monitor(ctx context.Context, s Spec, container string) error {
	p := r.container(s.UID, container)
	args := r.command(s, container)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env, cmd.Dir = detached.Environ(), p.bundle // conmon may write to its directory
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("conmon: %w: %s", err, lastLine(string(out)))
	}
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for {
		if pid, _ := readPid(p.pid()); pid > 0 {
			return nil
		}
		if conmon, _ := readPid(p.conmonPid()); !alive(conmon) {
			if pid, _ := readPid(p.pid()); pid > 0 { // the container has already exited
				return nil
			}
			return errors.New(lastRuncError(p.runcLog()))
		}
		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), r.discard(context.WithoutCancel(ctx), s.UID, container))
		case <-tick.C:
		}
	}
}

// lastRuncError returns the last error in a runc log.
func lastRuncError(log string) string {
	data, err := os.ReadFile(log)
	if err != nil {
		return "runc failed and left no log"
	}
	reason := ""
	for _, line := range strings.Split(string(data), "\n") {
		var entry struct{ Level, Msg string }
		if json.Unmarshal([]byte(line), &entry) == nil && entry.Level == "error" {
			reason = entry.Msg
		}
	}
	if reason == "" {
		return "runc failed without a reason; its log is " + log
	}
	return reason
}

func readPid(path string) (int, error) { return readNumber(path) }

func readNumber(path string) (int, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	var n int
	_, err = fmt.Sscan(string(data), &n)
	return n, err
}

// alive reports whether a process is running, or might be. A zombie is not alive.
func alive(pid int) bool {
	_, ok, err := detached.StartTime(pid)
	return ok || err != nil
}

// ExitDir returns the directory in which a file appears when a container has exited.
func (r *Runtime) ExitDir() string { return r.exits() }
