package routing

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/route"
)

func TestRequeuedDatagramsAreNotDeliveredAgain(t *testing.T) {
	images, all := t.TempDir(), route.Packets{bytes.Repeat([]byte{1}, 100), bytes.Repeat([]byte{2}, 100)}
	after := func(file string, content route.Packets) route.Packets {
		require.NoError(t, writeUnread(filepath.Join(images, file), content))
		left, err := undelivered(images)
		require.NoError(t, err)
		return left
	}
	require.Equal(t, all, after(unreadImage, all))
	require.Equal(t, all[1:], after(restFile, all[1:]))
	require.Empty(t, after(restFile, nil))
}
