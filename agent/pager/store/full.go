package store

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// FullError reports that a store ran out of space. Other stores are not affected.
type FullError struct {
	Dir   string
	Limit int64 // the store's limit in bytes, if that was exceeded
	Err   error // the file system's error, if that was full
}

// Error includes the fix, because the error reaches the source of the move as text.
func (e *FullError) Error() string {
	why := fmt.Sprintf("the pod's memory needs more than the %d MiB that the page store %s may take", e.Limit>>20, e.Dir)
	if e.Err != nil {
		why = fmt.Sprintf("no space is left on the file system of the page store %s", e.Dir)
	}
	return why + ": " + e.Cure()
}

// Cure returns the fix to suggest to the target's operator.
func (e *FullError) Cure() string {
	if e.Err != nil {
		return "free some of it, or set pageStore.dir to a directory on a larger one (df shows their sizes), then move the pod again"
	}
	return "raise pageStore.limit at the target, or move the pod to a node with more room"
}

// Unwrap returns the file system's error.
func (e *FullError) Unwrap() error { return e.Err }

// explain converts an out-of-space or quota error to a *FullError.
func explain(err error, dir string) error {
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return &FullError{Dir: dir, Err: err}
	}
	return err
}
