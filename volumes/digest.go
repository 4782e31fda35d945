package volumes

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"

	"github.com/minio/highwayhash"
)

// A blockSum is the digest of a block, or one of the two special values below. In practice no content hashes to those.
type blockSum = [highwayhash.Size]byte

var (
	hole    = blockSum{}
	unknown = blockSum{1}
)

// A key computes digests with HighwayHash-256 (Alakuijala, Cox, Wassenberg: arXiv:1612.06257). This pseudorandom function is
// several times as fast as SHA-256, which matters while a pod is frozen. Each receiver has its own key, unknown to pods, so
// that a pod can't craft two blocks with the same digest.
type key [32]byte

func newKey() (k key) {
	_, _ = rand.Read(k[:]) // never fails
	return k
}

func (k *key) sum(data []byte) blockSum { return highwayhash.Sum(data, k[:]) }

// MarshalText implements [encoding.TextMarshaler].
func (k key) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, k[:]), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (k *key) UnmarshalText(text []byte) error {
	if len(text) != hex.EncodedLen(len(k)) {
		return fmt.Errorf("%w: a key of %d digits", ErrCorrupt, len(text))
	}
	_, err := hex.Decode(k[:], text)
	return err
}
