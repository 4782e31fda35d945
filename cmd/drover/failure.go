package main

import (
	"errors"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/configs"
)

// The exit codes, as the help of drover explains them.
const (
	exitOK          = 0
	exitFailure     = 1
	exitUsage       = 2
	exitNotFound    = 3
	exitUnavailable = 4
	exitAborted     = 5
	exitRefused     = 6
	exitInterrupted = 130 // 128 + SIGINT, as shells have it
)

// errInterrupted is an interrupt by the user, who need not be told.
var errInterrupted = errors.New("interrupted")

func exitCode(err error) int {
	if _, ok := errors.AsType[usageError](err); ok {
		return exitUsage
	}
	if _, ok := errors.AsType[*configs.Error](err); ok {
		return exitUsage
	}
	if errors.Is(err, errInterrupted) {
		return exitInterrupted
	}
	if errors.Is(err, errRefused) {
		return exitRefused
	}
	if code, ok := errors.AsType[commandEnded](err); ok {
		return int(code)
	}
	e, ok := errors.AsType[*api.Error](err)
	if !ok {
		return exitFailure
	}
	switch e.Code {
	case api.InvalidArgument:
		return exitUsage
	case api.NotFound:
		return exitNotFound
	case api.Unavailable:
		return exitUnavailable
	case api.Aborted, api.Canceled:
		return exitAborted
	case api.FailedPrecondition, api.AlreadyExists:
		return exitRefused
	default:
		return exitFailure
	}
}

// report tells a failure on stderr: "drover: what: why", the wrong fields and the cure below it; or the same for programs.
func (c *cli) report(err error) {
	if _, told := errors.AsType[commandEnded](err); told || errors.Is(err, errInterrupted) || errors.Is(err, errRefused) || errors.Is(err, errDamaged) {
		return
	}
	e := describe(err)
	if c.structured() {
		_ = ui.Encode(c.err, c.output, map[string]any{"error": e}) // there is nowhere left to complain
		return
	}
	ui.WriteError(c.err, e)
}

// describe is err in the shape in which failures are told.
func describe(err error) api.Error {
	e := *api.AsError(err)
	if u, ok := errors.AsType[usageError](err); ok {
		e = api.Error{Code: api.InvalidArgument, Why: u.Error(), Cure: u.hint}
	}
	if _, ok := errors.AsType[*configs.Error](err); ok {
		e.Code = api.InvalidArgument
	}
	if e.Violations == nil {
		e.Violations = []api.Violation{}
	}
	if e.Why == "" && len(e.Violations) > 0 {
		e.Why = "some fields are invalid"
	}
	return e
}
