package volumes

import (
	"maps"
	"slices"
	"strconv"

	"github.com/drover-mesh/drover/internal/inodes"
)

// birthXattr carries a file's birth time in a snapshot, in Unix nanoseconds. A tree that is on no image stores it like any other
// attribute, as older receivers do, and [Copy] reads it there.
const birthXattr = "trusted.drover.born"

func withBirth(attrs []xattr, born int64) []xattr {
	if born == 0 {
		return attrs
	}
	return append(slices.Clip(attrs), xattr{birthXattr, strconv.AppendInt(nil, born, 10)})
}

// takeBirth removes birthXattr from an entry, and remembers it for the end of the snapshot.
func (n *numbers) takeBirth(e *entry) {
	at := slices.IndexFunc(e.xattrs, func(x xattr) bool { return x.name == birthXattr })
	if n == nil || at < 0 {
		return
	}
	if born, err := strconv.ParseInt(string(e.xattrs[at].value), 10, 64); err == nil {
		n.births[e.path] = born
	}
	e.xattrs = slices.Delete(e.xattrs, at, at+1)
}

// wrongBirths returns the placed files that don't have their birth times yet. They must have their inode numbers.
func (p *placer) wrongBirths() ([]inodes.Birth, error) {
	if p.numbers == nil {
		return nil, nil
	}
	wrong := map[uint64]inodes.Birth{}
	for _, name := range slices.Sorted(maps.Keys(p.numbers.births)) { // the tree caches one directory
		dir, base, err := p.parent(name)
		if err != nil {
			return nil, err
		}
		r, err := statAt(dir, base)
		if err != nil {
			return nil, err
		}
		if born := p.numbers.births[name]; born != r.born {
			wrong[r.ino] = inodes.Birth{Inode: r.ino, From: r.born, To: born}
		}
	}
	return slices.Collect(maps.Values(wrong)), nil
}
