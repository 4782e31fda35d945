package quorum

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/fs"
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

// Whatever overwrites a part of the last segment, the repaired log returns its entry unchanged or fails.
func FuzzRepairLog(f *testing.F) {
	const size = 512
	f.Add(uint8(0), []byte{})
	f.Add(uint8(36), []byte("\xff\xff\xff\xff")) // the entry's length
	f.Add(uint8(48), []byte("other"))
	f.Add(uint8(200), []byte("\x02\x00\x00\x00\x08\x00\x00\x00half"))
	intact := f.TempDir()
	written, err := openStore(intact, fs.New(), size, hclog.NewNullLogger())
	require.NoError(f, err)
	require.NoError(f, errors.Join(written.StoreLog(&raft.Log{Index: 1, Term: 1, Data: []byte("command")}), written.Close()))
	f.Fuzz(func(t *testing.T, at uint8, damage []byte) {
		dir := t.TempDir()
		require.NoError(t, os.CopyFS(dir, os.DirFS(intact)))
		segments, err := filepath.Glob(filepath.Join(dir, "0*.wal"))
		require.NoError(t, err)
		require.Len(t, segments, 1)
		file, err := os.OpenFile(segments[0], os.O_WRONLY, 0)
		require.NoError(t, err)
		_, err = file.WriteAt(damage, int64(at))
		require.NoError(t, errors.Join(err, file.Close()))

		var entry raft.Log
		repaired, err := openStore(dir, fs.New(), size, hclog.NewNullLogger())
		if err == nil {
			err = errors.Join(repaired.GetLog(1, &entry), repaired.Close())
		}
		if err == nil || len(damage) == 0 || at >= 128 { // the entry and its commit frame end before 128
			require.NoError(t, err)
			require.Equal(t, "command", string(entry.Data))
		}
	})
}
