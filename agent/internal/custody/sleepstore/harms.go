package sleepstore

import (
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/state"
)

// NoteDevices sets Devices from the pod's directories.
func (r *Record) NoteDevices(dirs []driver.Dir) {
	r.Devices = map[string]uint64{}
	for _, dir := range dirs {
		if !dir.IsRoot() && slices.ContainsFunc(r.Facts.Harms, func(h preserve.Harm) bool { return slices.Contains(h.In, dir.Name) }) {
			r.Devices[dir.Name] = device(dir)
		}
	}
}

// Harm returns what a wake on this node could break, and was not accepted. Unlike a move, it leaves the files of volumes alone.
func (r Record) Harm(dirs []driver.Dir, accepted preserve.Accepted) (preserve.Harm, bool) {
	changed := func(name string) bool {
		return !slices.ContainsFunc(dirs, func(dir driver.Dir) bool { return dir.Name == name && !dir.IsRoot() && r.Devices[name] == device(dir) })
	}
	for _, h := range r.Facts.Harms {
		if !accepted.Has(h.Name) && (len(h.In) == 0 || slices.ContainsFunc(h.In, changed)) {
			return h, true
		}
	}
	return preserve.Harm{}, false
}

func device(dir driver.Dir) uint64 {
	var st unix.Stat_t
	_ = unix.Stat(dir.Path, &st) // the restore reports a missing directory
	return st.Dev
}

// Forbids returns why this node must not store a pod's memory, or "".
func (s Store) Forbids(p state.Pod) string {
	if !s.NoSecrets {
		return ""
	}
	manifest, err := podconfig.Decode(p.Manifest)
	if err != nil {
		return err.Error()
	}
	for _, u := range podconfig.Uses(&manifest.Spec) {
		if u.Kind == state.ObjectSecret {
			return fmt.Sprintf("its memory may hold the Secret %s, which offline.noSecrets keeps off the disk of %s", u.Name, s.Node.Name)
		}
	}
	return ""
}
