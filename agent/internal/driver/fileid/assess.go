package fileid

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/internal/inodes"
)

// Report says what a move does to the identity of a pod's files.
type Report struct {
	Harms    []preserve.Harm
	Warnings []string
	Notes    []string
	Uses     []preserve.Use
	// Images has the directories that need an image on the target, by name. The value is the device number to keep, or 0.
	Images map[string]uint64
}

// Assess reports on a pod's open files, its directories on disk, and those in memory.
func (p Policy) Assess(open []File, onDisk, inMemory []driver.Dir) (Report, error) {
	r := Report{Images: map[string]uint64{}}
	places := map[driver.Dir]place{}
	for _, dir := range onDisk {
		if !p.Keeps(dir, open) {
			continue
		}
		layout, err := inodes.LayoutOf(dir.Path)
		if err != nil {
			return Report{}, err
		}
		r.Images[dir.Name] = 0
		if !dir.IsRoot() && inodes.OnImage(dir.Path) {
			r.Images[dir.Name] = inodes.Device(dir.Path)
		}
		places[dir] = place{keepsInode: layout.Has, keepsDevice: r.Images[dir.Name] != 0, keepsBirth: p.KeepsBirths(dir)}
	}
	keepsAny := len(places) > 0
	for _, dir := range inMemory {
		at := place{inMemory: true}
		if p.Keeps(dir, open) {
			at.keepsInode, keepsAny = func(inode uint64) bool { return inode <= criu.MaxTmpfsInode }, true
		}
		places[dir] = at
	}
	if keepsAny {
		r.Uses = []preserve.Use{{Kind: preserve.InodeNumbers, Who: "the pod"}}
		if at := slices.IndexFunc(open, func(f File) bool { return f.SQLite }); at >= 0 {
			r.Uses[0].Who = open[at].Who
		}
	}
	r.add(p, withoutJournals(open), places)
	return r, nil
}

// place says what a directory keeps of its files.
type place struct {
	keepsInode  func(uint64) bool // nil if it keeps no inode number
	keepsDevice bool              // if the target has that device free
	keepsBirth  bool              // if the target can
	inMemory    bool
}

// change is what happens to a file's identity.
type change struct {
	effect, fix string
	harm        preserve.Finding // "" unless it breaks the program
	ifDir       string           // see [preserve.Harm.Dir]
	noticed     bool             // the pod shows that it cares
}

// add adds one finding for all files that have the same change.
func (r *Report) add(p Policy, open []File, places map[driver.Dir]place) {
	appended := map[string]bool{}
	for _, f := range open {
		appended[f.Path] = appended[f.Path] || f.Log
	}
	affected := map[change][]File{}
	for _, f := range open {
		c := p.harmOf(f, places[f.Dir])
		if c.harm == "" {
			c = p.changeOf(f, places[f.Dir], f.ReadOnly && (appended[f.Path] || strings.HasSuffix(f.Path, ".log")))
		}
		if c.effect != "" {
			affected[c] = append(affected[c], f)
		}
	}
	for _, c := range slices.SortedFunc(maps.Keys(affected), func(a, b change) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) }) {
		reason := describe(affected[c]) + ": " + c.effect
		switch {
		case c.harm != "":
			h := preserve.Harm{Name: c.harm, Reason: reason, Fix: c.fix, Dir: c.ifDir}
			for _, f := range affected[c] {
				if !slices.Contains(h.In, f.Dir.Name) {
					h.In, h.InLayer = append(h.In, f.Dir.Name), h.InLayer || f.Dir.IsRoot()
				}
			}
			r.Harms = append(r.Harms, h)
		case c.noticed && c.fix == "":
			r.Warnings = append(r.Warnings, reason)
		case c.noticed:
			r.Warnings = append(r.Warnings, reason+" ("+c.fix+")")
		default:
			r.Notes = append(r.Notes, reason)
		}
	}
}

// withoutJournals leaves out the files that SQLite keeps beside a database. What is said of the database covers them.
func withoutJournals(open []File) []File {
	databases := map[string]bool{}
	for _, f := range open {
		databases[f.Path] = databases[f.Path] || f.SQLite
	}
	return slices.DeleteFunc(slices.Clone(open), func(f File) bool { return databases[databaseOf(f.Path)] })
}

const annotate = "annotate the pod with storage.drover.dev/file-identity: keep; drover apply then replaces the pod, and keeps only its named volumes"

// remedy says how to keep all of a file's identity. It returns "" if the user has done that already.
func (p Policy) remedy(f File, at place) string {
	switch {
	case p != Keep:
		return "first move such files to a named volume, and then " + annotate
	case f.Dir.IsRoot() || at.inMemory:
		return "move such files to a named volume"
	}
	return ""
}

// harmOf returns how a move breaks the program that has a file open, if it is one that is known to compare the file's identity.
func (p Policy) harmOf(f File, at place) change {
	c := change{harm: f.program()}
	if remedy := p.remedy(f, at); remedy != "" {
		c.fix = "to avoid this, " + remedy
	}
	switch c.harm {
	case "":
		return change{}
	case preserve.BirthTime:
		if c.effect = "its birth time changes, and on Java 21 or newer Lucene then stops writing its index"; at.keepsBirth {
			c.ifDir, c.fix = f.Dir.Name, "choose a node that has loop devices and the current drover"
		}
		return c
	case preserve.WriteLease:
		return change{harm: c.harm, effect: "copying it breaks the write lease, whose signal ends a program that does not expect it"}
	case preserve.SQLite:
		c.effect = "a connection that the process opens later ignores the locks of this one, which can corrupt the database"
	case preserve.Samba:
		c.effect = "Samba forgets its locks and share modes, and lets another client change or delete it"
	default:
		c.effect = "Dovecot takes its index for corrupted, and ends the session"
	}
	switch {
	case at.keepsInode == nil || !at.keepsInode(f.Inode):
		if c.effect = "its inode number changes, so " + c.effect; f.SQLite {
			c.effect = "its inode number changes, so SQLite refuses to write, or corrupts the database"
		}
	case !at.keepsDevice:
		c.effect = "its device number changes, so " + c.effect
	default:
		c.effect, c.ifDir = "the target can't give "+f.Dir.Name+" the same device number, so "+c.effect, f.Dir.Name
		c.fix = "choose a node that has loop devices, and does not share this one's kernel as the sites of a lab do"
	}
	return c
}

// changeOf returns what a move changes about any other open file. followed says that it looks like a log that the process follows.
func (p Policy) changeOf(f File, at place, followed bool) change {
	// Programs don't compare their temporary files. Nor their own logs and shared memory, unless they lock them.
	matters := !f.Deleted && (f.Locked || !f.Log && !at.inMemory)
	// The annotation shows that the pod cares about its volumes, but not about its configuration on the root file system.
	c := change{noticed: matters && (followed || p == Keep && (f.Locked || !f.Dir.IsRoot())), fix: p.remedy(f, at)}
	switch {
	case p == Off || !matters && p != Keep:
	case at.keepsInode == nil && followed:
		c.effect, c.fix = "its inode number changes, so a program that follows the log reads it again from the start", annotate
	case at.keepsInode == nil:
		c.effect = "its inode and device numbers change, and its birth time"
	case f.Deleted || !at.keepsInode(f.Inode):
		c.noticed = matters && (followed || p == Keep) // with the annotation, users expect inode numbers to stay on the root file system too
		c.effect = "its inode number changes, because it is deleted, was copied up from the image after a move, or has a very high number"
	case f.Log:
	case !at.keepsDevice && !at.keepsBirth:
		c.effect = "its device number changes, and its birth time, so a program that compares them sees another file"
	case !at.keepsDevice:
		c.effect = "its device number changes, so a program that compares it sees another file"
	case !at.keepsBirth:
		c.effect = "its birth time changes"
	}
	return c
}

func describe(files []File) string {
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
	return fmt.Sprintf("%s has %s open", files[0].Who, what)
}
