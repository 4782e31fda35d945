package route

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReadDetoursStopsAtTheFirstBadEntry(t *testing.T) {
	const entry = `{"peer":"192.0.2.9:4000","port":80,"node":"192.0.2.1","remnant":7,"left":1000000}`
	all, err := ReadDetours(strings.NewReader("[" + entry + "," + entry + "]"))
	require.NoError(t, err)
	require.Len(t, all, 2)
	_, err = ReadDetours(strings.NewReader("[" + entry))
	require.Error(t, err, "the list is cut short")
	empty := strings.NewReader("[" + strings.Repeat("{},", 1<<20) + "{}]")
	_, err = ReadDetours(empty)
	require.ErrorContains(t, err, "invalid entry")
	require.Greater(t, empty.Len(), 1<<20, "the rest is not read")
}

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
