package send

import (
	"bytes"
	"encoding/gob"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// A saved description that passes validation lists one page for each used slot.
func FuzzKnown(f *testing.F) {
	var seed bytes.Buffer
	slots := make([]pager.Slot, leafPages)
	slots[1], slots[2] = 1, none
	require.NoError(f, gob.NewEncoder(&seed).Encode(Known{
		Seed: 1, Hashes: make([]byte, 2*len(batch.Hash{})), Spaces: []KnownSpace{{Bases: []uint64{7}, Slots: slots}},
	}))
	f.Add(seed.Bytes())
	f.Fuzz(func(t *testing.T, data []byte) {
		var k Known
		if gob.NewDecoder(bytes.NewReader(data)).Decode(&k) != nil || !k.valid() {
			return
		}
		used, listed := 0, 0
		for _, sp := range k.Spaces {
			for _, slot := range sp.Slots {
				if slot != none {
					used++
				}
			}
		}
		for _, r := range k.Pages() {
			listed += r.Pages
		}
		require.Equal(t, used, listed)
	})
}
