package gossip

import (
	"bytes"
	"errors"
	"slices"
)

// SetKeys makes gossip encrypt with primary, and accept only that key and the others. Calls must not be concurrent.
func (m *Mesh) SetKeys(primary []byte, others ...[]byte) (err error) {
	keys := append([][]byte{primary}, others...)
	for _, key := range keys {
		err = errors.Join(err, m.keyring.AddKey(key))
	}
	err = errors.Join(err, m.keyring.UseKey(primary))
	// RemoveKey shifts a slice that readers hold without a lock. Removing from the end moves nothing.
	for _, key := range slices.Backward(slices.Clone(m.keyring.GetKeys())) {
		if !slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) }) {
			err = errors.Join(err, m.keyring.RemoveKey(key))
		}
	}
	return err
}
