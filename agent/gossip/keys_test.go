package gossip

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestARetiredKeyIsRefused(t *testing.T) {
	ams, removed, fra := start(t, "ams", "127.0.0.1:0", 1, nil), start(t, "sin", "127.0.0.1:0", 1, nil), start(t, "fra", "127.0.0.1:0", 2, nil)
	old, next := bytes.Repeat([]byte{1}, KeySize), bytes.Repeat([]byte{2}, KeySize)
	join := func(n *node) error {
		_, err := n.list.Join([]string{ams.Bind().String()})
		return err
	}
	require.NoError(t, ams.SetKeys(old, next))
	require.NoError(t, fra.SetKeys(next, old))
	require.NoError(t, join(fra), "nodes may be one phase apart")
	require.NoError(t, ams.SetKeys(next))
	require.NoError(t, join(fra))
	require.Error(t, join(removed))
	require.Equal(t, [][]byte{next}, ams.keyring.GetKeys())
}
