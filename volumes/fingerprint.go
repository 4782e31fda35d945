package volumes

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"
)

// A Fingerprint stands for the names, types and sizes of the files in a directory, and the content of the regular ones. It leaves out what may
// differ between true copies: times, attributes that a host gives, and whether zeros are a hole.
type Fingerprint struct {
	Key key       `json:"key"`
	Sum [2]uint64 `json:"sum"`
}

// Fingerprint returns that of what the receiver has after the round of [Pack] that made m. It reads nothing.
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
		f.Sum[0], f.Sum[1] = f.Sum[0]+one.Hi, f.Sum[1]+one.Lo // in any order
	}
	return f
}

// Differs says that the files of two are not the same. That can't be told if they have other keys, or none, as one of an older release.
func (f Fingerprint) Differs(other Fingerprint) bool {
	return f.Key != key{} && f.Key == other.Key && f.Sum != other.Sum
}

// Blank returns a Manifest that knows nothing, like the zero one. Rounds since it make fingerprints that can be compared with f.
func (f Fingerprint) Blank() Manifest {
	has := newContents()
	has.key = f.Key
	return Manifest{has: has}
}
