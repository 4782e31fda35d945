package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// errorCodes are the classes of errors that an agent answers with.
var errorCodes = []connect.Code{
	connect.CodeInternal, connect.CodeInvalidArgument, connect.CodeNotFound, connect.CodeUnavailable,
	connect.CodeAborted, connect.CodeCanceled, connect.CodeFailedPrecondition, connect.CodeAlreadyExists,
}

// exitCodes runs the binary into each class of failure, and lists the exit codes. dir is for scratch files.
func (b binary) exitCodes(ctx context.Context, dir string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	socket, config := filepath.Join(dir, "agent.sock"), filepath.Join(dir, "agent.yaml")
	if err := os.WriteFile(config, []byte("noSuchField: 1\n"), 0o600); err != nil {
		return nil, err
	}
	var lines []string
	// try runs one case. agent, unless it is nil, answers on the socket.
	try := func(name, args string, agent handler) (err error) {
		var listener net.Listener
		if agent != nil {
			if listener, err = net.Listen("unix", socket); err != nil {
				return err
			}
			defer listener.Close()
		}
		cmd := b.command(ctx, append([]string{"--socket", socket}, strings.Fields(args)...)...)
		cmd.Dir = dir
		code, err := runAgainst(cmd, listener, agent)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return fmt.Errorf("running drover %s (%s): %w", args, name, err)
		}
		lines = append(lines, fmt.Sprintf("%s: %d", name, code))
		return nil
	}
	errs := []error{
		try("success", "version", nil),
		try("unknown command", "no-such-command", nil),
		try("unknown flag", "version --no-such-flag", nil),
		try("missing argument", "pod get", nil),
		try("invalid configuration", "agent --config "+filepath.Base(config), nil),
		try("no agent at the socket", "pod get web", nil),
		try("interrupted", "pod get web", interrupt),
	}
	for _, code := range errorCodes {
		failure := connect.NewError(code, errors.New("as requested"))
		detail, err := connect.NewErrorDetail(&droverv1.ErrorDetail{Code: code.String()})
		if err != nil {
			return nil, err
		}
		failure.AddDetail(detail)
		errs = append(errs, try("the agent answers "+code.String(), "pod get web", func(w http.ResponseWriter, r *http.Request, _ *os.Process) {
			_ = connect.NewErrorWriter().Write(w, r, failure) // a failure shows in the exit code
		}))
	}
	return lines, errors.Join(errs...)
}

// handler answers a request of the running command.
type handler func(http.ResponseWriter, *http.Request, *os.Process)

func interrupt(_ http.ResponseWriter, r *http.Request, p *os.Process) {
	_ = p.Signal(os.Interrupt) // if it has exited, its exit code tells
	<-r.Context().Done()
}

// runAgainst runs cmd while answer, unless it is nil, serves on the listener. It returns the exit code.
func runAgainst(cmd *exec.Cmd, listener net.Listener, answer handler) (int, error) {
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	if answer != nil {
		server := &http.Server{
			Protocols: new(http.Protocols),
			Handler:   http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { answer(w, r, cmd.Process) }),
		}
		server.Protocols.SetHTTP1(true)
		server.Protocols.SetUnencryptedHTTP2(true)
		go server.Serve(listener) //nolint:errcheck // it ends with Close
		defer server.Close()
	}
	if err := cmd.Wait(); cmd.ProcessState == nil {
		return 0, err
	}
	return cmd.ProcessState.ExitCode(), nil
}
