package sleepstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/internal/filecopy"
)

// Lend returns a working copy of a pod's images, because a restore edits them. The large ones, which it only reads, are hard links.
func (s Store) Lend(uid string) (dir string, err error) {
	dir = s.path(uid, "work")
	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	return dir, fs.WalkDir(os.DirFS(s.Images(uid)), ".", func(name string, d fs.DirEntry, err error) error {
		from, to := filepath.Join(s.Images(uid), name), filepath.Join(dir, name)
		switch {
		case err != nil:
			return err
		case d.IsDir():
			return os.Mkdir(to, 0o700)
		case strings.HasPrefix(d.Name(), "pages-"), strings.HasPrefix(d.Name(), "tmpfs-"), strings.HasPrefix(d.Name(), "ghost-file-"):
			return os.Link(from, to)
		}
		return filecopy.Private(from, to)
	})
}

// The ballast is a file that holds the space for the small files of many wakes, in case the disk fills while pods sleep. It is
// given up in steps, so that whatever has filled the disk does not take all of it at once.
const ballastSize, ballastStep = 32 << 20, 2 << 20

func (s Store) ballast() string { return s.Node.StatePath(node.SleepDir + ".ballast") }

// KeepBallast keeps the ballast exactly while a pod sleeps. It takes no space from a disk that is nearly full.
func (s Store) KeepBallast() error {
	all, _ := os.ReadDir(s.Node.StatePath(node.SleepDir)) // then no pod can wake either
	if !slices.ContainsFunc(all, func(pod fs.DirEntry) bool { return s.Has(pod.Name()) }) {
		return os.RemoveAll(s.ballast())
	}
	if info, err := os.Stat(s.ballast()); err == nil && info.Size() == ballastSize {
		return nil
	}
	if free, err := disk.Free(s.Node.StateDir); err != nil || free < ballastSize+ballastStep {
		return err
	}
	f, err := os.OpenFile(s.ballast(), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fallocate(int(f.Fd()), 0, 0, ballastSize), f.Close())
}

// DropBallast frees enough for one wake, if the disk is full.
func (s Store) DropBallast() {
	free, _ := disk.Free(s.Node.StateDir) // if that is unknown, the disk counts as full
	if info, err := os.Stat(s.ballast()); err == nil && free < ballastStep {
		_ = os.Truncate(s.ballast(), max(info.Size()-ballastStep, 0)) // the wake reports a lack of space
	}
}
