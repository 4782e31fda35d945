package route

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzReadDetours(f *testing.F) {
	f.Add([]byte(`[{"peer":"[fd00::1]:4000","port":80,"node":"192.0.2.1","remnant":7,"left":600000000000}]`))
	f.Add([]byte(`[{"peer":"192.0.2.9:4000","port":80,"node":"fd00::1","remnant":7,"left":0}]`))
	f.Fuzz(func(t *testing.T, data []byte) {
		all, err := ReadDetours(bytes.NewReader(data))
		if err != nil {
			return
		}
		for _, d := range all {
			require.Positive(t, d.Left.Milliseconds(), "an element without a timeout would never expire")
			require.Contains(t, []int{12, 24}, len(d.key()))
		}
		text, err := json.Marshal(all)
		require.NoError(t, err)
		again, err := ReadDetours(bytes.NewReader(text))
		require.NoError(t, err)
		require.Equal(t, all, again)
	})
}

func FuzzSYNConnection(f *testing.F) {
	f.Add(append(make([]byte, vnetHeader+14), bytes.Repeat([]byte{0x4f}, 40)...))
	f.Add(append(make([]byte, vnetHeader+14), bytes.Repeat([]byte{0x60}, 60)...))
	f.Fuzz(func(t *testing.T, frame []byte) {
		if c := synConnection(frame); c.Peer.IsValid() {
			require.True(t, bytes.Contains(frame, c.Peer.Addr().AsSlice()))
		}
	})
}
