package lasting

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/transport/wire"
)

// replayConn is a connection that can only be read.
type replayConn struct {
	Conn
	data io.Reader
}

func (c replayConn) Read(p []byte) (int, error) { return c.data.Read(p) }

// Whatever a receiver sends, each byte is either acknowledged or still buffered.
func FuzzListen(f *testing.F) {
	const sent = 100
	for _, taken := range []int64{-1, 5, sent, sent + 1} {
		var b bytes.Buffer
		require.NoError(f, errors.Join(writeTaken(&b, 10), writeTaken(&b, taken), wire.WriteFrame(&b, frameAnswer, nil)))
		f.Add(b.Bytes())
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		s := &Sender{}
		s.changed = sync.NewCond(&s.mu)
		s.unacked.add(make([]byte, sent))
		answer, err := s.listen(replayConn{data: bytes.NewReader(data)})
		require.Equal(t, err == nil, answer != nil)
		var buffered bytes.Buffer
		require.NoError(t, s.unacked.writeTo(&buffered))
		require.EqualValues(t, sent-buffered.Len(), s.taken)
	})
}
