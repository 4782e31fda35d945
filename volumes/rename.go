package volumes

import (
	"crypto/rand"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"
)

// A move renames a regular file that the receiver has. A directory is renamed file by file. This avoids tracking what else
// happened to it, and its other entries are cheap to recreate.
//
// Rename detection affects only how much is sent, not the result. The block sums move with the file, and blocks that differ are
// still written.
type move struct {
	from, to string
	obstacle string // what is in the way at the receiver, if anything: the name itself, or a non-directory above it
	via      string // its temporary name while the obstacle is removed; equal to to if there is none

	record  record
	content content
}

// moves detects renames by pairing the names that files had in since with their new names.
func (m Manifest) moves(since Manifest) []move {
	lost := make(map[uint64][]string)
	for _, name := range since.order {
		old := since.files[name]
		if r := m.files[name]; old.kind() != unix.S_IFREG || r.is(old) {
			continue
		}
		if _, has := since.has.files[name]; has {
			lost[old.ino] = append(lost[old.ino], name)
		}
	}
	var all []move
	for _, to := range m.order {
		r := m.files[to]
		if len(lost[r.ino]) == 0 || r.kind() != unix.S_IFREG || r.is(since.files[to]) {
			continue
		}
		from := lost[r.ino][0]
		old, obstacle := since.files[from], since.obstacle(to)
		// An inode number alone is weak evidence: it may have been reused, or come from another host. In that case, don't risk
		// the content of a name that still exists.
		_, reused := m.files[from]
		if sure := r.born != 0 && r.is(old); !sure && (reused || obstacle != "") {
			continue
		}
		lost[r.ino] = lost[r.ino][1:]
		all = append(all, move{from: from, to: to, obstacle: obstacle, via: to, record: old, content: since.has.files[from]})
	}
	return all
}

// obstacle returns the path that must be removed before a file can be renamed to name, or "".
func (m Manifest) obstacle(name string) string {
	for at := name; at != "."; at = parentOf(at) {
		if r, known := m.files[at]; known && at != name && r.isDir() {
			break
		} else if known {
			return at
		}
	}
	return ""
}

// shipNames writes the renames and deletions, and updates p.since to the receiver's resulting state. Files with an obstacle get
// a temporary name in the root until it is gone, so chains and cycles of renames need no ordering.
func (p *packer) shipNames() error {
	var moves []move
	if !p.hints.NoRenames {
		moves = p.now.moves(p.since)
	}
	token, waiting := rand.Text(), []move(nil)
	for i := range moves {
		if r := &moves[i]; r.obstacle != "" {
			r.via = fmt.Sprintf(".drover-%s-%d", token, len(waiting))
			waiting = append(waiting, *r)
		}
	}
	if len(waiting) > 0 {
		if err := p.out.frame(frameOnce, []byte(token)); err != nil {
			return err
		}
	}
	for _, r := range moves {
		p.drop(r.from)
		if err := p.out.frame(frameMoved, []byte(r.from+"\x00"+r.via)); err != nil {
			return err
		}
	}
	if err := p.shipDeleted(p.now.gone(p.since)); err != nil {
		return err
	}
	if err := p.shipWaiting(waiting); err != nil {
		return err
	}
	p.since.order = slices.Clip(p.since.order) // the caller owns the array, so append must copy it
	for _, r := range moves {
		p.since.files[r.to], p.has.files[r.to] = r.record, r.content
		p.since.order = append(p.since.order, r.to)
	}
	return nil
}

// shipWaiting removes the remaining obstacles and gives the waiting files their final names.
func (p *packer) shipWaiting(waiting []move) error {
	if len(waiting) == 0 {
		return nil
	}
	var obstacles []string
	for _, r := range waiting {
		if _, there := p.since.files[r.obstacle]; there {
			p.drop(r.obstacle)
			obstacles = append(obstacles, r.obstacle)
		}
	}
	if err := p.shipDeleted(obstacles); err != nil {
		return err
	}
	if err := p.out.frame(frameOnward); err != nil {
		return err
	}
	for _, r := range waiting {
		if err := p.out.frame(frameMoved, []byte(r.via+"\x00"+r.to)); err != nil {
			return err
		}
	}
	return nil
}

func (p *packer) shipDeleted(names []string) error {
	for _, name := range names {
		p.stats.Deleted++
		if err := p.out.frame(frameDeleted, []byte(name)); err != nil {
			return err
		}
	}
	return nil
}

// drop records that the receiver no longer has a name.
func (p *packer) drop(name string) {
	delete(p.since.files, name)
	delete(p.has.files, name)
}
