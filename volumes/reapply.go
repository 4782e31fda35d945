package volumes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// Reapply is Apply for who knows that the upper is what the snapshot continues, or what a Reapply of the same snapshot has left that was
// interrupted, or whose work was lost with the power. Directories that the snapshot doesn't name may then have a later time.
func Reapply(ctx context.Context, r io.Reader, upper string) error {
	return (&applier{again: true, copied: func(int) {}}).run(ctx, r, upper)
}

// onceFile holds the token of the last snapshot of which Reapply has come past the onward frame. The upper itself can't tell: when two files
// have changed places it has the names that it had before.
func onceFile(upper string) string { return upper + ".once" }

// once begins what must not be done twice, and skips it if it was done.
func (a *applier) once() error {
	if a.entries || a.token != "" || len(a.in.payload) == 0 {
		return fmt.Errorf("%w: what is to be done once has no place here, or no token", ErrCorrupt)
	}
	if a.token = string(a.in.payload); !a.again {
		return nil
	}
	done, err := os.ReadFile(onceFile(a.upper))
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

// onward ends it. The disk has what was done before it has the note of that, and the note before anything that follows.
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
