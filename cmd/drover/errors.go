package main

import (
	"errors"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/exit"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/configs"
)

// The exit codes. The root command's help explains them.
const (
	exitOK          = exit.OK
	exitFailure     = exit.Failure
	exitUsage       = exit.Usage
	exitNotFound    = exit.NotFound
	exitUnavailable = exit.Unavailable
	exitAborted     = exit.Aborted
	exitRefused     = exit.Refused
	exitInterrupted = exit.Interrupted
)

// errInterrupted means that the user interrupted the command. It is not printed.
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
	if code, ok := errors.AsType[exitStatus](err); ok {
		return int(code)
	}
	e, ok := errors.AsType[*api.Error](err)
	if !ok {
		return exitFailure
	}
	return exit.Code(e.Code)
}

// report writes an error to stderr, as text or in the structured output format.
func (c *cli) report(err error) {
	if _, printed := errors.AsType[exitStatus](err); printed || errors.Is(err, errInterrupted) || errors.Is(err, errRefused) || errors.Is(err, errDamaged) {
		return
	}
	e := describe(err)
	if ui.Whole(c.output) {
		_ = ui.Encode(c.err, c.output, map[string]any{"error": e}) // there is nowhere to report a failure
		return
	}
	ui.WriteError(c.err, e)
}

// describe converts err to the form that is printed.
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
