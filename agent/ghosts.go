package agent

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/drover-mesh/drover/state"
)

// ghost is how CRIU names a deleted file that a process has open while it restores it (criu/files-reg.c). A restore that was killed leaves it, and
// the next one fails because it is there.
var ghost = regexp.MustCompile(`\.cr\.[0-9a-f]+\.ghost$`)

// removeGhosts removes those of a pod whose restore was ended.
func (h *host) removeGhosts(ctx context.Context, p state.Pod) error {
	dirs, err := h.volumeDirs(p)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		if err := removeGhostsBelow(dir, dir); err != nil {
			return err
		}
	}
	for _, c := range p.Containers {
		root, err := h.layers.Mount(ctx, rootID(p.UID, c.Name), c.Layers)
		if err == nil {
			err = removeGhostsBelow(root.Upper, root.Path) // overlayfs forbids changes below a mounted overlay
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// removeGhostsBelow looks for them in dir, and removes them by their names below through.
func removeGhostsBelow(dir, through string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil && ghost.MatchString(path) {
			err = os.RemoveAll(filepath.Join(through, strings.TrimPrefix(path, dir)))
		}
		return err
	})
}
