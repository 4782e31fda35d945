package volumes

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"
)

// A Fingerprint is a digest of a directory: the names, types and sizes of its files, and the content of regular files. It omits
// what may differ between correct copies: times, host-specific attributes, and whether zeros are stored as a hole.
type Fingerprint struct {
	Key key       `json:"key"`
	Sum [2]uint64 `json:"sum"`
}

// Fingerprint returns the fingerprint of the receiver's files after the round of [Pack] that returned m. It does no I/O.
func (m Manifest) Fingerprint() Fingerprint {
	f := Fingerprint{Key: m.has.key}
	zeros, hash := make([]byte, blockSize), xxh3.New()
	whole := f.Key.sum(zeros)
	var b []byte
	for name, c := range m.has.files {
		r := m.files[name]
		b = binary.AppendUvarint(binary.AppendUvarint(appendString(b[:0], name), uint64(r.kind())), uint64(c.size))
		hash.Reset()
		_, _ = hash.Write(b) // never fails
		last := f.Key.sum(zeros[:c.size%blockSize])
		for _, p := range c.pieces {
			b = b[:0]
			for i, sum := range p.sums {
				if sum != hole && sum != whole && sum != last {
					b = append(binary.AppendVarint(b, p.index*chunkBlocks+int64(i)), sum[:]...)
				}
			}
			_, _ = hash.Write(b)
		}
		one := hash.Sum128()
		f.Sum[0], f.Sum[1] = f.Sum[0]+one.Hi, f.Sum[1]+one.Lo // addition makes the result independent of order
	}
	return f
}

// Differs reports whether two fingerprints are known to describe different files. It returns false if their keys differ or are
// missing, as in a fingerprint from an older release.
func (f Fingerprint) Differs(other Fingerprint) bool {
	return f.Key != key{} && f.Key == other.Key && f.Sum != other.Sum
}

// Blank returns an empty Manifest with f's key. Rounds that start from it produce fingerprints that can be compared with f.
func (f Fingerprint) Blank() Manifest {
	has := newContents()
	has.key = f.Key
	return Manifest{has: has}
}
