package volumes

import (
	"encoding/binary"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// chunks indexes the pieces of all the receiver's files by digest. The receiver copies such pieces locally, so they need not be
// sent.
//
// Only files that the rest of the snapshot leaves unchanged are indexed. A copy therefore has the same result if an interrupted
// snapshot is applied again.
type chunks struct {
	has     *contents
	pending []string         // the files that the snapshot has yet to ship
	places  map[uint64]chunk // nil until the first lookup, because building it visits all the receiver's files
}

// A chunk is a piece of a file of the receiver.
type chunk struct {
	path  string
	index int64
}

// brief returns a short hash of a piece. If two pieces collide, only one of them is found.
func brief(sums []blockSum) uint64 {
	return binary.LittleEndian.Uint64(sums[0][:]) + binary.LittleEndian.Uint64(sums[len(sums)-1][8:])
}

// add indexes the pieces of a file that the snapshot will not change again.
func (c *chunks) add(name string) {
	if of := c.has.files[name]; c.places != nil && of.alone {
		for _, p := range of.pieces {
			c.places[brief(p.sums)] = chunk{name, p.index}
		}
	}
}

// find returns the location of a piece with these blocks at the receiver.
func (c *chunks) find(sums []blockSum) (chunk, bool) {
	if c.places == nil {
		c.index()
	}
	at, ok := c.places[brief(sums)]
	if !ok {
		return chunk{}, false
	}
	of := c.has.files[at.path]
	i, ok := of.find(at.index)
	return at, ok && slices.Equal(of.pieces[i].sums, sums)
}

func (c *chunks) index() {
	c.places = make(map[uint64]chunk)
	changes := make(map[string]bool, len(c.pending))
	for _, name := range c.pending {
		changes[name] = true
	}
	for name := range c.has.files {
		if !changes[name] {
			c.add(name)
		}
	}
}

// originalsFirst moves new files to the end of the list, because they may be copies of the others.
func (p *packer) originalsFirst(changed []string) []string {
	var first, fresh []string
	for _, name := range changed {
		r := p.now.files[name]
		if _, had := p.has.files[name]; had || !r.isPlain() {
			first = append(first, name)
		} else {
			fresh = append(fresh, name)
		}
	}
	return append(first, fresh...)
}

// shipKnown writes a copy frame if the receiver already has the whole piece elsewhere, and reports whether it did. sums are the
// piece's block sums, and has are the receiver's sums at that offset.
func (p *packer) shipKnown(has, sums []blockSum, offset int64, data []byte) (bool, error) {
	if p.hints.NoCopies || len(data) < blockSize || allZero(data) { // zeros are preallocated space, which must not be shared
		return false, nil
	}
	for i, sum := range sums {
		if sum == has[i] { // it is being changed in place
			return false, nil
		}
	}
	from, ok := p.chunks.find(sums)
	if !ok {
		return false, nil
	}
	copy(has, sums)
	p.stats.Reused += int64(len(data))
	var where []byte
	for _, n := range []int64{offset, int64(len(data)), from.index * chunkSize} {
		where = binary.LittleEndian.AppendUint64(where, uint64(n))
	}
	return true, p.content(frameCopy, where, []byte(from.path))
}

// copyChunk applies a copy frame.
func (a *applier) copyChunk(to *os.File, offset, length int64, source []byte) error {
	at, name := int64(binary.LittleEndian.Uint64(source)), string(source[8:])
	if err := checkPath(name); err != nil {
		return err
	}
	from, err := a.openRegular(name, unix.O_RDONLY, func(st *unix.Stat_t) error {
		if st.Mode&unix.S_IFMT != unix.S_IFREG || length > chunkSize || at < 0 || at > st.Size-length {
			return fmt.Errorf("%w: it has no such chunk", ErrCorrupt)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("copying from %s: %w", name, err)
	}
	defer from.Close()
	if err := copyRange(to, offset, from, at, length); err != nil {
		return fmt.Errorf("copying from %s: %w", name, err)
	}
	a.in.space -= length
	a.copied(int(length))
	return nil
}
