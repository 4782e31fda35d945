package volumes

import (
	"crypto/rand"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"
)

// A move is another name for a regular file that the receiver has. A directory is renamed file by file: so it needn't be known what else
// has become of it, and its other entries are no more than names anyway.
//
// Which files are taken for renamed decides only how much crosses. The sums of their blocks go with them, and what differs is written.
type move struct {
	from, to string
	obstacle string // what the receiver has in the way, if anything: the name itself, or what is no directory above it
	via      string // the name that it has while others go: to, if there is no obstacle

	record  record
	content content
}

// moves pairs the names that files have lost since with those that they have got.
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
		// If only its number says so, which may be another file's by now or of another host, no name loses its content for it.
		_, reused := m.files[from]
		if sure := r.born != 0 && r.is(old); !sure && (reused || obstacle != "") {
			continue
		}
		lost[r.ino] = lost[r.ino][1:]
		all = append(all, move{from: from, to: to, obstacle: obstacle, via: to, record: old, content: since.has.files[from]})
	}
	return all
}

// obstacle returns what has to go before a file can get a name, or "".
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

// shipNames writes which names have changed and which are gone, and makes p.since what the receiver has then. Files that have an obstacle
// wait in the root until all else has made room: so chains and rings need no order.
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
	p.since.order = slices.Clip(p.since.order) // it is the caller's
	for _, r := range moves {
		p.since.files[r.to], p.has.files[r.to] = r.record, r.content
		p.since.order = append(p.since.order, r.to)
	}
	return nil
}

// shipWaiting removes the obstacles that are still there, and gives the files that have waited for that their names.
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

// drop notes that the receiver has nothing of a name.
func (p *packer) drop(name string) {
	delete(p.since.files, name)
	delete(p.has.files, name)
}
