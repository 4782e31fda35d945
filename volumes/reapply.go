package volumes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/internal/bounded"
)

// Reapply is an Apply that can be repeated. The caller guarantees that the upper is either the snapshot's base, or the result
// of a Reapply of the same snapshot that was interrupted or partly lost in a power failure. Directories that the snapshot does
// not name may end up with a later time.
func Reapply(ctx context.Context, r io.Reader, upper string) error {
	return (&applier{again: true, copied: func(int) {}}).run(ctx, r, upper)
}

// onceFile holds the token of the last snapshot in which Reapply got past the onward frame. The upper itself can't show this:
// after two files have swapped names, it has the same names as before.
func onceFile(upper string) string { return upper + ".once" }

// once starts the section that must not be repeated, and skips it if it was already applied.
func (a *applier) once() error {
	if a.entries || a.token != "" || len(a.in.payload) == 0 {
		return fmt.Errorf("%w: what is to be done once has no place here, or no token", ErrCorrupt)
	}
	if a.token = string(a.in.payload); !a.again {
		return nil
	}
	done, err := bounded.ReadRecord(onceFile(a.upper))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for string(done) == a.token {
		if err := a.in.next(); err != nil || a.in.kind == frameOnward {
			return err
		}
	}
	return nil
}

// onward ends the once section. It syncs the section's changes, then writes and syncs the token, before anything else is
// applied.
func (a *applier) onward() error {
	if a.token == "" {
		return fmt.Errorf("%w: the end of what has not begun", ErrCorrupt)
	}
	if !a.again {
		return nil
	}
	if err := SyncFS(a.upper); err != nil {
		return err
	}
	if err := os.WriteFile(onceFile(a.upper), []byte(a.token), 0o600); err != nil {
		return err
	}
	return SyncFS(filepath.Dir(a.upper))
}
