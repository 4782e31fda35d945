package quorum

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// A valid request is still valid when a relay has encoded it again.
func FuzzRequest(f *testing.F) {
	command, err := state.Encode("p-1", state.ForgetNode{Name: "ams"})
	require.NoError(f, err)
	for _, r := range []request{{Command: command}, {Barrier: true, Relay: true}, {Join: &joining{}}, {Renew: &renewal{}}, {Leave: "ams", Who: true}} {
		data, err := encode(r)
		require.NoError(f, err)
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var r, relayed request
		if strict(data, &r) != nil || r.validate() != nil {
			return
		}
		data, err := encode(r)
		require.NoError(t, err)
		require.NoError(t, strict(data, &relayed))
		require.NoError(t, relayed.validate())
		require.Equal(t, r.Command, relayed.Command)
	})
}

// A record counts only if it is complete, whatever follows it in the file.
func FuzzReadRecord(f *testing.F) {
	f.Add([]byte(`{"serial":2,"stable":{"CurrentTerm":"AQ=="},"end":{"index":3,"term":1}}`), []byte(metaMagic+"\xff\xff\xff\xff0000"))
	f.Fuzz(func(t *testing.T, body, rest []byte) {
		_, _ = readRecord(bytes.NewReader(rest))
		body = body[:min(len(body), maxMeta)]
		data := binary.BigEndian.AppendUint32([]byte(metaMagic), uint32(len(body)))
		data = append(binary.BigEndian.AppendUint32(data, crc32.Checksum(body, castagnoli)), body...)
		r, err := readRecord(bytes.NewReader(data[:len(data)-1]))
		require.NoError(t, err)
		require.Nil(t, r)
		if r, err = readRecord(bytes.NewReader(append(data, rest...))); err == nil {
			require.NotNil(t, r)
		}
	})
}
