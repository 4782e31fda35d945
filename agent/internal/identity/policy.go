package identity

import (
	"fmt"
	"maps"
	"slices"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/internal/inodes"
)

// Policy is the value of a pod's annotation. Without one, only directories with an open SQLite database keep their inode numbers:
// SQLite stops writing when they change, and the image that keeps them makes fsync slower.
type Policy string

// The values of the annotation.
const (
	Keep Policy = "keep" // all directories keep their inode numbers, and volumes are on an image from the start
	Off  Policy = "off"  // no directory gets an image
)

const annotate = "annotate the pod with storage.drover.dev/file-identity: keep"

// Keeps reports whether a directory keeps its inode numbers, given the pod's open files.
func (p Policy) Keeps(dir driver.Dir, open []File) bool {
	if p == Off {
		return false
	}
	return p == Keep || inodes.OnImage(dir.Path) || slices.ContainsFunc(open, func(f File) bool { return f.SQLite && f.Dir == dir })
}

// InMemory returns a pod's tmpfs directories; see [driver.Layout].
func InMemory(tmpfs map[string]string) (dirs []driver.Dir) {
	for _, name := range slices.Sorted(maps.Keys(tmpfs)) {
		dirs = append(dirs, driver.Dir{Name: name, Path: tmpfs[name]})
	}
	return dirs
}

// Highest returns the highest inode number to keep in a tmpfs, given the pod's open databases. Each number up to it lengthens
// the pause, whether or not a file has it.
func (p Policy) Highest(tmpfs string, databases []File) (inode uint64) {
	if p == Keep {
		return criu.MaxTmpfsInode
	}
	for _, f := range databases {
		if p != Off && f.Dir.Name == tmpfs && f.Inode <= criu.MaxTmpfsInode {
			inode = max(inode, f.Inode)
		}
	}
	return inode
}

// Report says what a move does to the identity of a pod's files.
type Report struct {
	Warnings []string
	Uses     []preserve.Use
	// Images has the directories that need an image on the target, by name. The value is the device number to keep, or 0.
	Images map[string]uint64
}

// Assess reports on a pod's open files, its directories on disk, and those in memory.
func (p Policy) Assess(open []File, onDisk, inMemory []driver.Dir) (Report, error) {
	r := Report{Images: map[string]uint64{}}
	kept := map[driver.Dir]func(inode uint64) bool{}
	for _, dir := range onDisk {
		if !p.Keeps(dir, open) {
			continue
		}
		layout, err := inodes.LayoutOf(dir.Path)
		if err != nil {
			return Report{}, err
		}
		kept[dir], r.Images[dir.Name] = layout.Has, 0
		if !dir.IsRoot() && inodes.OnImage(dir.Path) {
			r.Images[dir.Name] = inodes.Device(dir.Path)
		}
	}
	for _, dir := range inMemory {
		if p.Keeps(dir, open) {
			kept[dir] = func(inode uint64) bool { return inode <= criu.MaxTmpfsInode }
		}
	}
	if len(kept) > 0 {
		r.Uses = []preserve.Use{{Kind: preserve.InodeNumbers, Who: "the pod"}}
		if at := slices.IndexFunc(open, func(f File) bool { return f.SQLite }); at >= 0 {
			r.Uses[0].Who = open[at].Who
		}
	}
	affected := map[change][]File{}
	for _, f := range withoutJournals(open) {
		if c := p.changeOf(f, kept[f.Dir], r.Images[f.Dir.Name] != 0, slices.Contains(inMemory, f.Dir)); c != "" {
			affected[c] = append(affected[c], f)
		}
	}
	for _, c := range slices.Sorted(maps.Keys(affected)) {
		r.Warnings = append(r.Warnings, c.warning(affected[c]))
	}
	return r, nil
}

// withoutJournals leaves out the files that SQLite keeps beside a database. What is said of the database covers them.
func withoutJournals(open []File) []File {
	journals := map[string]bool{}
	for _, f := range open {
		if f.SQLite {
			journals[f.Path+"-journal"], journals[f.Path+"-wal"], journals[f.Path+"-shm"] = true, true, true
		}
	}
	return slices.DeleteFunc(slices.Clone(open), func(f File) bool { return journals[f.Path] })
}

// change is what happens to a file's identity, with its effect and the remedy.
type change string

const (
	bothChange     change = "inode and device numbers change in a move, so a program that remembers them, such as a log follower or a mail server, sees another file (" + annotate + ")"
	databaseOff    change = "the inode number changes in a move, and SQLite then refuses to write (" + annotate + ")"
	databaseBeyond change = "its inode number can't be kept, and SQLite then refuses to write (restart the program after the move; to prevent this, put the database on a disk volume and " + annotate + ")"
	inodeBeyond    change = "deleted files, files copied up from the image after a move, and files with very high inode numbers get another inode number in a move"
	databaseDevice change = "the inode number is kept but the device number changes, so a connection that the process opens after the move ignores the locks of its older ones, which can corrupt the database (use a disk volume, and " + annotate + ")"
	deviceChanges  change = "the inode number is kept but the device number changes, so a program that remembers both sees another file (use a disk volume, and " + annotate + ")"
)

// changeOf returns what a move changes about an open file, or "" if nothing that deserves a warning. keepsInode is nil if its
// directory does not keep inode numbers.
func (p Policy) changeOf(f File, keepsInode func(uint64) bool, keepsDevice, inMemory bool) change {
	// Programs don't compare their temporary files. Nor their own logs and shared memory, unless they lock them.
	matters := !f.Deleted && (f.Locked || !f.Log && !inMemory)
	switch {
	case f.SQLite && keepsInode == nil:
		return databaseOff
	case f.SQLite && !keepsInode(f.Inode):
		return databaseBeyond
	case f.SQLite && !keepsDevice:
		return databaseDevice
	case p == Off || !matters && p != Keep:
		return ""
	case keepsInode == nil:
		return bothChange
	case f.Deleted || !keepsInode(f.Inode):
		return inodeBeyond
	case !keepsDevice && !f.Log:
		return deviceChanges
	}
	return ""
}

func (c change) warning(files []File) string {
	what := files[0].Path
	if files[0].SQLite {
		what = "the SQLite database " + what
	}
	paths := map[string]bool{}
	for _, f := range files {
		paths[f.Path] = true
	}
	if len(paths) > 1 {
		what += fmt.Sprintf(" (and %d more)", len(paths)-1)
	}
	return fmt.Sprintf("%s has %s open: %s", files[0].Who, what, c)
}
