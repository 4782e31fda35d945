// Package exit defines the exit codes that drover and its kubectl plugin share.
package exit

import "github.com/drover-mesh/drover/agent/api"

// The exit codes. The help of each root command explains them.
const (
	OK          = 0
	Failure     = 1
	Usage       = 2
	NotFound    = 3
	Unavailable = 4
	Aborted     = 5
	Refused     = 6
	Interrupted = 130 // 128 + SIGINT, as in shells
)

// Code returns the exit code for a class of errors.
func Code(class api.Code) int {
	switch class {
	case api.InvalidArgument:
		return Usage
	case api.NotFound:
		return NotFound
	case api.Unavailable:
		return Unavailable
	case api.Aborted, api.Canceled:
		return Aborted
	case api.FailedPrecondition, api.AlreadyExists, api.PermissionDenied:
		return Refused
	default:
		return Failure
	}
}
