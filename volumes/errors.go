package volumes

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

var (
	// ErrNotFound means that the store has no such image or layer.
	ErrNotFound = errors.New("not found")
	// ErrAmbiguous means that several images match.
	ErrAmbiguous = errors.New("several images fit")
	// ErrInUse means that the thing to remove or change is still in use.
	ErrInUse = errors.New("in use")
	// ErrCorrupt means that data has the wrong digest or format.
	ErrCorrupt = errors.New("corrupt")
	// ErrTooLarge means that a layer or an upper exceeds a limit of this store.
	ErrTooLarge = errors.New("too large")
	// ErrFull means that the file system has too little free space for a write. Nothing of that write was kept.
	ErrFull = errors.New("no space left")
)

// A RefusedError reports a layer entry that is not accepted.
type RefusedError struct {
	Entry  string // its name, as given
	Reason string // why it is refused, for the user
	cause  error
}

func (e *RefusedError) Error() string { return fmt.Sprintf("layer entry %q %s", e.Entry, e.Reason) }

// Unwrap returns the underlying error, if there is one.
func (e *RefusedError) Unwrap() error { return e.cause }

// corrupt marks an error from a tar reader or decompressor as ErrCorrupt.
func corrupt(err error) error {
	if errors.Is(err, ErrTooLarge) || errors.Is(err, ErrCorrupt) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrCorrupt, err)
}

// explainFull wraps ENOSPC and EDQUOT in an ErrFull that says what to do.
func explainFull(err error, dir string) error {
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return fmt.Errorf("%w on the file system of %s: free some, or move the state directory: %w", ErrFull, dir, err)
	}
	return err
}
