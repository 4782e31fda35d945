package state

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A CopyKind says where a [Copy] comes from.
type CopyKind string

// The kinds of copies.
const (
	// CopyLeft is a volume as it was on a node that lost it in a failover. Only a user removes it.
	CopyLeft CopyKind = "left"
	// CopyFiles is the same for the pod's own files: its writable layers and emptyDirs.
	CopyFiles CopyKind = "files"
	// CopyStandby is a volume as it was in the last standby of a pod that is gone. The volume's next standby replaces it.
	CopyStandby CopyKind = "standby"
	// CopyImported is the files of an [ImportVolume], until they are in their volume.
	CopyImported CopyKind = "import"
)

// A Copy is a set of files that no pod uses, and that may be the newest or the last of their kind.
type Copy struct {
	// Name ends with the name of the volume or pod, and so with its namespace.
	Name string   `json:"name"`
	Kind CopyKind `json:"kind"`
	Node string   `json:"node"`
	// Volume is "" for CopyFiles.
	Volume string `json:"volume,omitempty"`
	// Pod, UID and Containers identify the pod that wrote the files.
	Pod        string   `json:"pod"`
	UID        string   `json:"uid"`
	Containers []string `json:"containers,omitempty"`
	// At is the time of the failover, or of the standby.
	At time.Time `json:"at"`
	// Standby is set for CopyStandby. FailsOver says that the pod's policy allowed the loss of what came after it.
	Standby   *Standby `json:"standby,omitempty"`
	FailsOver bool     `json:"failsOver,omitempty"`
	// Pending means that the files are still in their old place. Bytes is known once they are not.
	Pending bool  `json:"pending,omitempty"`
	Bytes   int64 `json:"bytes,omitempty"`
	// Becomes names the volume that waits for these files. Deleting means that they are to be removed. Neither is ever undone.
	Becomes  string `json:"becomes,omitempty"`
	Deleting bool   `json:"deleting,omitempty"`
}

// Kept reports whether the copy is neither being used nor being removed.
func (c Copy) Kept() bool { return c.Becomes == "" && !c.Deleting }

// Copies returns all copies, sorted by name.
func (v View) Copies() []Copy { return table.Values(v.t.copies) }

// Copy returns the copy of that name.
func (v View) Copy(name string) (Copy, bool) { return table.Get(v.t.copies, name) }

// CopiesAt returns the copies on a node, sorted by name.
func (v View) CopiesAt(node string) []Copy {
	return slices.DeleteFunc(v.Copies(), func(c Copy) bool { return c.Node != node })
}

func (m *Machine) putCopy(c Copy) { table.Put(&m.t.copies, c.Name, c) }

// addCopy names a new copy, and records it as pending.
func (m *Machine) addCopy(c Copy) {
	const longest = maxName - 48
	if m.t.level < LevelCopies {
		return
	}
	of := c.Volume
	if of == "" {
		of = c.Pod
	}
	if len(of) > longest {
		of = fmt.Sprintf("%.8x%s", sha256.Sum256([]byte(of)), of[len(of)-longest:])
	}
	c.Name, c.Pending, c.At = fmt.Sprintf("%s-%d-%s", c.Kind, m.t.index, of), true, canonicalTime(c.At)
	m.putCopy(c)
}

// ownFiles describes a pod's writable layers and emptyDirs.
func (p Pod) ownFiles(at time.Time) Copy {
	c := Copy{Kind: CopyFiles, Node: p.Node, Pod: p.Name, UID: p.UID, At: at}
	for _, container := range p.Containers {
		c.Containers = append(c.Containers, container.Name)
	}
	return c
}

// keepLeftFiles records what a pod leaves on its node in a failover. Its volumes count unless it stays there.
func (m *Machine) keepLeftFiles(pod Pod, to string, at time.Time) {
	c := pod.ownFiles(at)
	if len(c.Containers) > 0 {
		m.addCopy(c)
	}
	for _, name := range pod.HeldVolumes() {
		if c.Kind, c.Volume = CopyLeft, name; to != pod.Node {
			m.addCopy(c)
		}
	}
}

// checkCopies keeps a pod and its volumes from a node where their places are not free yet, and from all nodes while a volume lacks
// its files.
func (v View) checkCopies(node, uid string, volumes []string) (reason string) {
	for _, c := range table.All(v.t.copies) {
		switch {
		case slices.Contains(volumes, c.Becomes):
			return fmt.Sprintf("volume %s is being recovered on %s", c.Becomes, c.Node)
		case c.Node == node && v.Obstructs(c, uid, volumes):
			return fmt.Sprintf("node %s has not yet set aside the files that pod %s left there: try again later", node, c.Pod)
		}
	}
	return ""
}

// Obstructs reports whether a copy keeps a pod and its volumes from the copy's node, until that node has set the files aside.
func (v View) Obstructs(c Copy, uid string, volumes []string) bool {
	isThere := func(name string) bool { return v.unwritten(name, c.Node) } // see abandon
	return c.Pending && c.Kind != CopyStandby && (c.UID == uid || slices.Contains(volumes, c.Volume) || c.Deleting && slices.ContainsFunc(volumes, isThere))
}

// UseCopy makes a new volume of a copy, on the copy's node. No pod can have the volume until that node proposes [ReportCopy].
type UseCopy struct {
	Name   string `json:"name"`
	Volume string `json:"volume"`
}

// Kind implements [Command].
func (UseCopy) Kind() Kind { return KindUseCopy }

func (UseCopy) requires() (FeatureLevel, string) { return LevelCopies, "keeping copies of volumes" }

func (u UseCopy) apply(m *Machine) Result {
	c, ok := m.View().Copy(u.Name)
	switch reason := checkName("name of the volume", u.Volume); {
	case reason != "":
		return refused("%s", reason)
	case c.Becomes == u.Volume:
		return Result{OK: true}
	case !ok || !c.Kept():
		return refused("there is no such copy")
	case c.Pending:
		return refused("its node %s has not set the files aside yet", c.Node).withHint("try again when that node is up")
	}
	return m.newVolumeFrom(c, u.Volume)
}

// newVolumeFrom is useCopy for a name that a user has chosen.
func (m *Machine) newVolumeFrom(c Copy, volume string) Result {
	switch reason := checkName("name of the volume", volume); {
	case reason != "":
		return refused("%s", reason)
	case table.Has(m.t.copies, volume):
		return refused("%s is the name of a copy", volume).withHint("choose another name for the volume")
	case table.Has(m.t.volumes, volume):
		return refused("volume %s exists already", volume).withHint("choose another name, or remove that volume first")
	}
	if reason := m.View().checkSpareCopies(c.Node, "", []string{volume}); reason != "" {
		return refused("%s", reason)
	}
	m.useCopy(c, volume)
	return Result{OK: true}
}

func (m *Machine) useCopy(c Copy, volume string) {
	c.Becomes = volume
	m.putCopy(c)
	m.abortColdMoves("", volume)
	m.putVolume(Volume{Name: volume, Node: c.Node})
	m.settleVolumes(volume)
}

// DeleteCopy asks a copy's node to remove it. It is idempotent.
type DeleteCopy struct {
	Name string `json:"name"`
}

// Kind implements [Command].
func (DeleteCopy) Kind() Kind { return KindDeleteCopy }

func (DeleteCopy) requires() (FeatureLevel, string) { return UseCopy{}.requires() }

func (d DeleteCopy) apply(m *Machine) Result {
	c, ok := m.View().Copy(d.Name)
	if c.Becomes != "" {
		return refused("it is becoming volume %s", c.Becomes)
	}
	if c.Deleting = true; ok {
		m.putCopy(c)
	}
	return Result{OK: true}
}

// ReportCopy is a node's report that it has set a copy's files aside, or that they are gone: deleted, in their volume, or missing.
// It is idempotent.
type ReportCopy struct {
	Name  string `json:"name"`
	Node  string `json:"node"`
	Bytes int64  `json:"bytes,omitempty"`
	// Empty says that there was nothing to keep.
	Empty bool `json:"empty,omitempty"`
	Gone  bool `json:"gone,omitempty"`
	// Became is the volume that has the files now.
	Became string `json:"became,omitempty"`
}

// Kind implements [Command].
func (ReportCopy) Kind() Kind { return KindReportCopy }

func (ReportCopy) requires() (FeatureLevel, string) { return UseCopy{}.requires() }

func (r ReportCopy) apply(m *Machine) Result {
	switch c, ok := m.View().Copy(r.Name); {
	case !ok:
	case c.Node != r.Node:
		return refused("copy %s is at %s, not at %s", c.Name, c.Node, r.Node)
	case r.Gone && !c.Deleting && r.Became != c.Becomes: // its pod would start on an empty volume
		return refused("volume %s needs the files of copy %s", c.Becomes, c.Name)
	case r.Gone:
		table.Remove(&m.t.copies, c.Name)
	case c.Pending:
		c.Pending, c.Bytes, c.Deleting = false, r.Bytes, c.Deleting || r.Empty && c.Kind != CopyStandby
		m.putCopy(c)
	}
	return Result{OK: true}
}
