package sockets

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
)

// A socket remembers the process that connected it, and gives its peer a pidfd of that process (SO_PEERPIDFD). With SYS_PTRACE,
// a pod could take the agent's descriptors that way. So a helper process provides the sockets, and exits before the pod resumes.
//
// The agent sends the helper the Pod in JSON, and sends it again when CRIU has restored it. The helper answers each time with an
// error message as a JSON string, which is empty on success. If the agent dies, the helper reads EOF and exits.

// HelperCommand is the subcommand of drover that calls [Help].
const HelperCommand = "restore-sockets"

// maxHelperBytes limits what each side reads from the other.
const maxHelperBytes = 1 << 20

// Help is the helper process.
func Help(in io.Reader, out io.Writer) error {
	var pod Pod
	var p provider
	create := func() (err error) {
		if p, err = pod.plan(); err != nil {
			return err
		}
		return p.create(pod.NetNS)
	}
	requests := json.NewDecoder(io.LimitReader(in, maxHelperBytes))
	for _, step := range []func() error{create, func() error { return p.finish(pod.NetNS) }} {
		pod = Pod{} // p refers to the containers of the first request
		if err := requests.Decode(&pod); err != nil {
			return fmt.Errorf("reading the agent's request: %w", err)
		}
		if err := step(); err != nil {
			return errors.Join(err, json.NewEncoder(out).Encode(err.Error()))
		}
		if err := json.NewEncoder(out).Encode(""); err != nil {
			return err
		}
	}
	return nil
}

// helper is the agent's end of that process.
type helper struct {
	cmd      *exec.Cmd
	requests *json.Encoder
	answers  *json.Decoder
}

func startHelper() (*helper, error) {
	cmd := exec.Command(node.SameVersion(), HelperCommand)
	cmd.Env = detached.Environ()
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		return nil, fmt.Errorf("starting drover %s: %w", HelperCommand, err)
	}
	return &helper{cmd: cmd, requests: json.NewEncoder(in), answers: json.NewDecoder(io.LimitReader(out, maxHelperBytes))}, nil
}

// step has the helper take its next step.
func (h *helper) step(ctx context.Context, pod Pod) error {
	defer context.AfterFunc(ctx, func() { _ = h.cmd.Process.Kill() })()
	var failure string
	err := h.requests.Encode(pod)
	if err == nil {
		err = h.answers.Decode(&failure)
	}
	if err != nil {
		return fmt.Errorf("drover %s has ended without an answer: %w", HelperCommand, errors.Join(ctx.Err(), err))
	}
	if failure != "" {
		return errors.New(failure)
	}
	return nil
}

// stop ends the helper, and returns when it is gone.
func (h *helper) stop() {
	_ = h.cmd.Process.Kill() // it may have exited
	_ = h.cmd.Wait()         // step has reported any failure
}
