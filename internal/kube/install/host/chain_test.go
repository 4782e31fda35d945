package host

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCNIThatUndoesTheEntryIsFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Chainer{CNI: CNI{ConfDir: t.TempDir(), BinDir: t.TempDir()}, From: write(t, t.TempDir(), map[string]string{plugin: "program"})}
		rewriteAfter := func(d time.Duration) error {
			time.Sleep(d)
			write(t, c.CNI.ConfDir, map[string]string{"10-pods.conflist": conflist})
			plugins, err := c.Chain()
			require.Equal(t, []string{"bridge", "portmap"}, plugins)
			return err
		}
		for range 5 {
			require.NoError(t, rewriteAfter(time.Minute), "a CNI may restart")
		}
		require.NoError(t, rewriteAfter(time.Second))
		require.ErrorContains(t, rewriteAfter(time.Second), "cni.exclusive=false")
		_, err := c.Chain()
		require.ErrorContains(t, err, "keeps removing drover-cni", "the entry is there only for a moment")
		time.Sleep(calm + time.Second)
		_, err = c.Chain()
		require.NoError(t, err)
	})
}

func TestCNIThatCannotWorkIsLeftAlone(t *testing.T) {
	cilium := map[string]string{"05-cilium.conflist": strings.ReplaceAll(conflist, "bridge", "cilium-cni")}
	c := &Chainer{CNI: CNI{ConfDir: write(t, t.TempDir(), cilium), BinDir: write(t, t.TempDir(), map[string]string{plugin: "program"}), MovableDir: t.TempDir()}}
	_, err := c.Chain()
	require.ErrorContains(t, err, "its own eBPF maps")
	require.Equal(t, cilium, files(t, c.CNI.ConfDir))
	require.Contains(t, files(t, c.CNI.MovableDir)["10-movable.conflist"], pluginEntry, "pods start, with addresses that it delivers to")

	c.Settings.Allow = []string{"cilium-cni"}
	_, err = c.Chain()
	require.NoError(t, err)
	require.Contains(t, files(t, c.CNI.ConfDir)["05-cilium.conflist"], pluginEntry)
}
