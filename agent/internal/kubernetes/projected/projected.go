// Package projected carries the contents of a pod's ConfigMap, Secret, downward API and projected volumes to the target of a move.
//
// The kubelet keeps the files of such a volume in a version directory with a timestamp in its name. The link ..data points to it,
// and an update replaces both (pkg/volume/util/atomic_writer.go). CRIU finds open, mapped and watched files again by paths in the
// source's version, which the target lacks. So:
//
//   - If both versions have the same contents, the target's takes the source's name, and the pod sees no update.
//   - Otherwise the source's is written beside it for the restore, and removed afterwards. The pod sees an ordinary update. ..data
//     never points to it, or the kubelet could remove it in the middle of the restore.
//
// A subPath mount never gets updates, so it keeps the contents that it had at the source.
package projected

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/internal/kube"
)

// The kubelet reserves all names that begin with "..", and ignores those that it doesn't know.
const (
	dataLink = "..data"
	nextLink = "..drover-next"
	// pendingLink points to the source's version from Load until Finish.
	pendingLink = "..drover-pending"
)

var versionName = regexp.MustCompile(`^\.\.[0-9][0-9_.]{1,63}$`)

// Locator finds the kubelet's directories of a pod's volumes, by the volume's name.
type Locator interface {
	ProjectedDirs(uid string) (map[string]string, error)
}

// Volumes is the attachment of a move that holds those volumes.
type Volumes struct{ Driver Locator }

// volume is what the source's containers see of a volume.
type volume struct {
	Version string `json:"version"`
	Files   tree   `json:"files"`
	// SubPaths are its subPath mounts, by container and the index of the mount, as in "app/0".
	SubPaths map[string]tree `json:"subPaths,omitempty"`
}

// Name returns the attachment's file name.
func (Volumes) Name() string { return "projected-volumes.json" }

// Save returns the contents of the volumes of a frozen pod.
func (v Volumes) Save(_ context.Context, m kube.Move) ([]byte, error) {
	saved, left := map[string]volume{}, newBudget()
	err := v.each(m, func(name string, root *os.Root) (err error) {
		for range 3 { // the kubelet may be replacing the version
			if saved[name], err = read(name, root, left); !errors.Is(err, fs.ErrNotExist) {
				break
			}
		}
		return err
	})
	if err != nil || len(saved) == 0 {
		return nil, err
	}
	return json.Marshal(saved)
}

func read(name string, root *os.Root, left *budget) (v volume, err error) {
	if v.Version, err = root.Readlink(dataLink); err != nil {
		return v, err
	}
	if v.Files, err = readTree(root, v.Version, left); err != nil {
		return v, err
	}
	if now, _ := root.Readlink(dataLink); now != v.Version { // then it may have been read half removed
		return v, fs.ErrNotExist
	}
	v.SubPaths, err = readSubPaths(name, root, left)
	return v, err
}

// Load makes the source's paths valid in the target's volumes. It is idempotent.
func (v Volumes) Load(_ context.Context, m kube.Move, data []byte) error {
	saved, err := decode(data)
	if err != nil {
		return err
	}
	err = v.each(m, func(name string, root *os.Root) error {
		source, ok := saved[name]
		if !ok {
			return nil
		}
		delete(saved, name)
		if err := loadVersion(root, source); err != nil {
			return err
		}
		return loadSubPaths(name, root, source.SubPaths)
	})
	for name := range saved {
		if err == nil {
			err = fmt.Errorf("the target's pod has no volume %.63q", name)
		}
	}
	return err
}

func decode(data []byte) (saved map[string]volume, err error) {
	if len(data) > maxEncoded {
		return nil, errTooLarge
	}
	if err := json.Unmarshal(data, &saved); err != nil {
		return nil, err
	}
	left := newBudget()
	for name, v := range saved {
		err := v.Files.check(left)
		if err == nil && (!versionName.MatchString(v.Version) || !v.Files[0].Mode.IsDir()) {
			err = fmt.Errorf("%.64q is not a version directory", v.Version)
		}
		for _, files := range v.SubPaths {
			if err == nil {
				err = files.check(left)
			}
		}
		if err != nil {
			return nil, fmt.Errorf("volume %.63q: %w", name, err)
		}
	}
	return saved, nil
}

func loadVersion(root *os.Root, source volume) error {
	current, err := root.Readlink(dataLink)
	if err != nil {
		return err
	}
	if renamed, err := root.Readlink(current); err == nil { // an earlier Load was interrupted
		if err := link(root, dataLink, renamed); err != nil {
			return err
		}
		current = renamed
	}
	if err := link(root, pendingLink, source.Version); err != nil || current == source.Version {
		return err
	}
	if err := root.RemoveAll(source.Version); err != nil {
		return err
	}
	// An error means that the kubelet is updating the volume, so it differs.
	if own, err := readTree(root, current, newBudget()); err != nil || !own.equal(source.Files) {
		return source.Files.write(root, source.Version)
	}
	if err := rename(root, current, source.Version); err != nil {
		return err
	}
	if err := link(root, dataLink, source.Version); err != nil {
		return err
	}
	return source.Files.setTimes(root, source.Version)
}

// rename renames a version, and atomically leaves a link under its old name. The kubelet may be reading it, and would unmount the
// volume after an error. A copy would not do: subPath mounts refer to these very files, and a deleted file can't be mounted.
func rename(root *os.Root, from, to string) error {
	dir, err := root.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := root.Symlink(to, to); err != nil {
		return err
	}
	return os.NewSyscallError("renameat2", unix.Renameat2(int(dir.Fd()), from, int(dir.Fd()), to, unix.RENAME_EXCHANGE))
}

// link points a link to a version the way the kubelet does, which is the event that programs watch for.
func link(root *os.Root, name, version string) error {
	if err := root.RemoveAll(nextLink); err != nil {
		return err
	}
	if err := root.Symlink(version, nextLink); err != nil {
		return err
	}
	return root.Rename(nextLink, name)
}

// Finish removes what only the restore needed. Open descriptors keep their contents. It is idempotent.
func (v Volumes) Finish(_ context.Context, m kube.Move) error {
	err := v.each(m, func(_ string, root *os.Root) error {
		if err := finish(root); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, driver.ErrNotFound) { // the pod has ended
		return nil
	}
	return err
}

func finish(root *os.Root) error {
	source, err := root.Readlink(pendingLink)
	if err != nil {
		return err
	}
	current, err := root.Readlink(dataLink)
	if err != nil {
		return err
	}
	if current != source {
		if err := errors.Join(link(root, dataLink, current), root.RemoveAll(source)); err != nil {
			return err
		}
	}
	entries, err := fs.ReadDir(root.FS(), ".")
	for _, e := range entries {
		if e.Type() == fs.ModeSymlink && versionName.MatchString(e.Name()) { // left by rename
			err = errors.Join(err, root.RemoveAll(e.Name()))
		}
	}
	if err != nil {
		return err
	}
	return root.Remove(pendingLink)
}

func (v Volumes) each(m kube.Move, do func(name string, root *os.Root) error) error {
	dirs, err := v.Driver.ProjectedDirs(m.UID)
	if err != nil {
		return err
	}
	for name, dir := range dirs {
		root, err := os.OpenRoot(dir)
		if err == nil {
			err = do(name, root)
			root.Close()
		}
		if err != nil {
			return fmt.Errorf("volume %s: %w", name, err)
		}
	}
	return nil
}
