// Package subpath keeps a subPath mount on its file after the pod has renamed, replaced or deleted that in the volume. A restore
// would otherwise mount whatever has the name now.
package subpath

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/runc"
)

// Image is the file among a pod's images that has its sources.
const Image = "subpaths.json"

// maxContent limits the deleted files of a pod, in bytes. They cross during the pause.
const maxContent = 16 << 20

// source is a file that mounts show, and that their subPath no longer names.
type source struct {
	Mounts  []string `json:"mounts"`         // by [runc.SubPath.ID]
	Name    []byte   `json:"name,omitempty"` // in the volume, if it was renamed; it need not be UTF-8
	Deleted *deleted `json:"deleted,omitempty"`
}

type deleted struct {
	Mode     uint32    `json:"mode"` // as in struct stat
	UID      uint32    `json:"uid"`
	GID      uint32    `json:"gid"`
	Modified time.Time `json:"modified"`
	Content  []byte    `json:"content,omitempty"`

	at string // where it is mounted on the source node
}

// Report is the result of [Find].
type Report struct {
	Harms []preserve.Harm
	Uses  []preserve.Use

	sources []*source
	size    int64 // of the deleted files
}

// Find inspects the subPath mounts of a pod.
func Find(mounts []runc.SubPath) (r Report, err error) {
	known := map[[2]uint64]*source{}
	for _, m := range mounts {
		var st unix.Stat_t
		if err := unix.Stat(m.At, &st); err != nil {
			return r, fmt.Errorf("inspecting the mount %s of container %s: %w", m.Point, m.Container, err)
		}
		if st.Nlink > 0 && (m.Dir == "" || m.Names(&st)) {
			continue
		}
		id := [2]uint64{st.Dev, st.Ino}
		if known[id] == nil {
			if known[id], err = r.add(m, &st); err != nil {
				return r, err
			}
		}
		if s := known[id]; s != nil {
			s.Mounts = append(s.Mounts, m.ID())
		}
	}
	return r, nil
}

// add records the source of a mount. If no move can keep it, add records a harm, and returns nil or an empty stand-in.
func (r *Report) add(m runc.SubPath, st *unix.Stat_t) (*source, error) {
	s, why := &source{}, ""
	switch kind := st.Mode & unix.S_IFMT; {
	case m.Dir == "":
		why = "is on storage that a move does not copy"
	case st.Nlink > 0:
		name, err := currentName(m, st)
		if err != nil {
			return nil, err
		}
		if s.Name = []byte(name); name == "" {
			why = "has a hard link elsewhere"
		}
	case kind == unix.S_IFCHR, kind == unix.S_IFBLK:
		why = "is a device"
	case r.size+st.Size > maxContent:
		why = fmt.Sprintf("exceeds the limit of %d MiB for all such files", maxContent>>20)
	default:
		r.size += st.Size
		s.Deleted = &deleted{Mode: st.Mode, UID: st.Uid, GID: st.Gid, Modified: time.Unix(st.Mtim.Unix()), at: m.At}
	}
	who := "container " + m.Container
	if why != "" {
		r.Harms = append(r.Harms, preserve.Harm{
			Name:   preserve.Finding(preserve.ReplacedMounts),
			Reason: fmt.Sprintf("%s has a replaced or deleted file mounted at %s, which %s: after a move, the mount would no longer show that file", who, m.Point, why),
		})
		if now, err := os.Stat(filepath.Join(m.Dir, m.Name)); m.Dir == "" || st.Mode&unix.S_IFMT == unix.S_IFDIR || err == nil && !now.IsDir() {
			return nil, nil
		}
		// Should the user accept that, no new file can take its place.
		s.Deleted = &deleted{Mode: unix.S_IFREG | st.Mode&0o777, UID: st.Uid, GID: st.Gid, Modified: time.Unix(st.Mtim.Unix()), at: os.DevNull}
	}
	r.sources, r.Uses = append(r.sources, s), []preserve.Use{{Kind: preserve.ReplacedMounts, Who: who}}
	return s, nil
}

// currentName returns the name of a mounted file in its volume, or "". The kernel has its path from the root of the file system.
func currentName(m runc.SubPath, st *unix.Stat_t) (string, error) {
	at, err := filepath.EvalSymlinks(m.At)
	if err != nil {
		return "", err
	}
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(at))
	for _, mount := range mounts {
		for rest := mount.Root; rest != ""; {
			_, rest, _ = strings.Cut(rest, "/")
			if m.Name = "./" + rest; m.Names(st) {
				return m.Name, nil
			}
		}
	}
	return "", err
}

// Save writes the [Image] of a frozen pod, and reports whether it has one.
func (r Report) Save(images string) (saved bool, err error) {
	if len(r.sources) == 0 {
		return false, nil
	}
	for _, s := range r.sources {
		if d := s.Deleted; d != nil && d.Mode&unix.S_IFMT == unix.S_IFREG {
			if d.Content, err = bounded.ReadFile(d.at, maxContent); err != nil {
				return false, err
			}
		}
	}
	return true, write(images, r.sources)
}

func write(images string, sources []*source) error {
	text, err := json.Marshal(sources)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(images, Image), text, 0o600)
}
