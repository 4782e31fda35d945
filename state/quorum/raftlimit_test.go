package quorum

import (
	"bufio"
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func limited(stream []byte) *limitedConn {
	return &limitedConn{r: bufio.NewReader(bytes.NewReader(stream)), requests: true}
}

func packed(t testing.TB, values ...any) []byte {
	var b bytes.Buffer
	for _, v := range values {
		require.NoError(t, codec.NewEncoder(&b, new(codec.MsgpackHandle)).Encode(v))
	}
	return b.Bytes()
}

func TestRaftStreamsPassWhatAnyLeaderSends(t *testing.T) {
	var full raft.AppendEntriesRequest
	for i, data := 0, make([]byte, state.MaxCommand); i < raft.DefaultConfig().MaxAppendEntries; i++ {
		full.Entries = append(full.Entries, &raft.Log{Index: 1 << i, Data: data, AppendedAt: time.Now()})
	}
	stream := append(packed(t, 0, full, 1, raft.RequestVoteRequest{}, installSnapshot, raft.InstallSnapshotRequest{Size: 5}), "\xdd\xff\xff\xff\xff"...)
	n, err := io.Copy(io.Discard, limited(stream))
	require.NoError(t, err)
	require.EqualValues(t, len(stream), n)
}

func TestRaftStreamsRefuseHugeMessagesByTheirHeaders(t *testing.T) {
	for name, message := range map[string]string{
		"bytes": "\xc6\x7f\xff\xff\xff", "text": "\xdb\x05\x00\x00\x00", "array": "\xdd\x00\x10\x00\x00", "map": "\xde\x10\x00",
		"depth": strings.Repeat("\x91", 2*maxRaftValues),
	} {
		passed, err := io.ReadAll(limited([]byte("\x00" + message)))
		require.ErrorIs(t, err, errRaftLimit, name)
		require.Less(t, len(passed), len(message), name)
	}
}

// FuzzRaftStream checks that the limit ends a message where Raft's decoder does.
func FuzzRaftStream(f *testing.F) {
	f.Add(packed(f, raft.AppendEntriesRequest{Entries: []*raft.Log{{Data: make([]byte, 300), AppendedAt: time.Unix(1, 1)}}}))
	f.Add(packed(f, []any{-1, -200, 1 << 40, 0.5, float32(1), true, nil, strings.Repeat("x", 40), make([]int, 20)}))
	f.Add([]byte("\x94\xd4\x01x\xc7\x02\x01xy\xc4\x01x\xd9\x01x"))
	f.Fuzz(func(t *testing.T, stream []byte) {
		c := limited(stream)
		if codec.NewDecoder(c, new(codec.MsgpackHandle)).Decode(new(codec.Raw)) == nil {
			require.Zero(t, c.pending+c.checked)
		}
	})
}
