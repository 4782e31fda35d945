package volumes

import (
	"encoding/binary"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// chunks finds by their digests the pieces that a receiver has, in whichever file: it copies those instead of being sent them.
//
// Only files count to which the rest of the snapshot does nothing. So a copy gives the same if the snapshot is applied once more, after it was
// interrupted.
type chunks struct {
	has     *contents
	pending []string         // the files that the snapshot has still to come to
	places  map[uint64]chunk // nil until the first is looked for: that takes time by all that the receiver has
}

// A chunk is a piece of a file of the receiver.
type chunk struct {
	path  string
	index int64
}

// brief tells most pieces apart. Of those that it doesn't only one is found.
func brief(sums []blockSum) uint64 {
	return binary.LittleEndian.Uint64(sums[0][:]) + binary.LittleEndian.Uint64(sums[len(sums)-1][8:])
}

// add lets the pieces of a file be found, which the snapshot is done with.
func (c *chunks) add(name string) {
	if of := c.has.files[name]; c.places != nil && of.alone {
		for _, p := range of.pieces {
			c.places[brief(p.sums)] = chunk{name, p.index}
		}
	}
}

// find returns where the receiver has a piece of these blocks.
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

// originalsFirst puts the files that the receiver has nothing of behind all others, of which they may be copies.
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

// shipKnown names where the receiver has a whole piece already, and says whether it has. sums are those of its blocks, has those of what is in its place.
func (p *packer) shipKnown(has, sums []blockSum, offset int64, data []byte) (bool, error) {
	if p.hints.NoCopies || len(data) < blockSize || allZero(data) { // zeros are room that a program has taken, which must not be shared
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

// copyChunk writes into a file what a copy frame names.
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
	a.in.room -= length
	a.copied(int(length))
	return nil
}
