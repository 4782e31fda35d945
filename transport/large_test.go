package transport_test

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/transport"
)

func TestALargeStreamReachesItsKindsListener(t *testing.T) {
	ams, fra := twoNodes(t)
	listener := fra.Listener(transport.Raft)
	dialled, err := ams.DialLarge(within(t, time.Minute), "fra", transport.Raft)
	require.NoError(t, err)
	defer dialled.Close()
	accepted, err := listener.Accept()
	require.NoError(t, err)
	defer accepted.Close()
	require.True(t, accepted.(*transport.Conn).Large())

	data := noise(1 << 20)
	for from, to := range map[io.Writer]io.Reader{dialled: accepted, accepted: dialled} {
		written := make(chan error, 1)
		go func() { _, err := from.Write(data); written <- err }()
		got, err := io.ReadAll(io.LimitReader(to, int64(len(data))))
		require.NoError(t, err)
		require.NoError(t, <-written)
		assert.Equal(t, data, got)
	}
}
