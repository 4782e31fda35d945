package volumes

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
)

// Describe reads a whole directory and returns a Manifest with which [Pack] on another node sends only the differences. This
// helps, for example, when a pod returns to a node. The directory must not change meanwhile.
func Describe(ctx context.Context, dir string) (Manifest, error) {
	m, _, err := Hints{NoCopies: true}.Pack(ctx, io.Discard, dir, Manifest{})
	m.round = ""
	return m, err
}

// maxDescription limits the memory for a peer's description of its files, in bytes. It applies separately to the names (five
// million files) and to the sums (128 GiB of content).
const maxDescription = 1 << 30

// A description starts with the key of its sums. For each file follow its path, its numeric fields as varints, the sum of its
// entry, and the number of pieces. Each piece is its index and the sums of its blocks. An empty path ends the description.

// Write writes m for [ReadManifest].
func (m Manifest) Write(w io.Writer) error {
	out := bufio.NewWriterSize(w, 64<<10)
	b := append([]byte(nil), m.has.key[:]...)
	for _, name := range m.order {
		r := m.files[name]
		c, ok := m.has.files[name]
		if !ok {
			continue
		}
		b = appendString(b, name)
		for _, n := range []uint64{uint64(r.mode), r.ino, r.nlink, r.rdev, uint64(c.size)} {
			b = binary.AppendUvarint(b, n)
		}
		b = binary.AppendUvarint(append(b, c.entry[:]...), uint64(len(c.pieces)))
		for _, p := range c.pieces {
			b = binary.AppendUvarint(b, uint64(p.index))
			for _, sum := range p.sums {
				b = append(b, sum[:]...)
			}
			if _, err := out.Write(b); err != nil {
				return err
			}
			b = b[:0]
		}
	}
	if _, err := out.Write(appendString(b, "")); err != nil {
		return err
	}
	return out.Flush()
}

// ReadManifest reads the output of [Manifest.Write]. It may read past the end, unless r is a bufio.Reader of 64 KiB.
func ReadManifest(r io.Reader) (Manifest, error) { return readManifest(r, maxDescription) }

// readManifest keeps the sums of as many files as fit in space bytes. The other files are sent again.
func readManifest(r io.Reader, space int64) (Manifest, error) {
	d := describer{in: bufio.NewReaderSize(r, 64<<10), left: maxDescription}
	m := Manifest{files: make(map[string]record), has: &contents{key: d.sum(), files: make(map[string]content)}}
	for d.err == nil {
		name := d.string()
		if name == "" {
			break
		}
		f := record{mode: uint32(d.uint()), ino: d.uint(), nlink: d.uint(), rdev: d.uint(), unsure: true}
		c := content{size: int64(d.uint())}
		c.entry = d.sum()
		if c.size < 0 {
			return Manifest{}, d.corrupt()
		}
		last, left := int64(-1), space
		for range d.uint() {
			p := piece{index: int64(d.uint())}
			n := c.blocksOf(p.index)
			if d.err != nil || p.index <= last || p.index > c.size/chunkSize || n <= 0 {
				return Manifest{}, d.corrupt()
			}
			last = p.index
			p.sums = make([]blockSum, n)
			for i := range p.sums {
				p.sums[i] = d.sum()
			}
			if left -= n * int64(len(hole)); left >= 0 {
				c.pieces = append(c.pieces, p)
			}
		}
		if left >= 0 {
			m.has.files[name], space = c, left
		}
		m.files[name] = f
		m.order = append(m.order, name)
	}
	if d.err != nil {
		return Manifest{}, d.corrupt()
	}
	return m, nil
}

// A describer reads a description and stops at the first error.
type describer struct {
	in   *bufio.Reader
	left int64
	err  error
}

func (d *describer) corrupt() error {
	if d.err != nil {
		return fmt.Errorf("the files that a peer has: %w", cutShort(d.err))
	}
	return fmt.Errorf("%w: the files that a peer has make no sense", ErrCorrupt)
}

func (d *describer) uint() (n uint64) {
	if d.err == nil {
		n, d.err = binary.ReadUvarint(d.in)
	}
	return n
}

func (d *describer) string() string {
	n := d.uint()
	if d.left -= int64(min(n, maxPath)) + 200; n > maxPath || d.left < 0 { // a record and its map entries take about 200 bytes
		d.err = ErrTooLarge
	}
	if d.err != nil {
		return ""
	}
	b := make([]byte, n)
	_, d.err = io.ReadFull(d.in, b)
	return string(b)
}

func (d *describer) sum() (s blockSum) {
	if d.err == nil {
		_, d.err = io.ReadFull(d.in, s[:])
	}
	return s
}
