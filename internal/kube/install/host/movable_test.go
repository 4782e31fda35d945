package host

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheCopyForMovablePodsFollowsTheCNI(t *testing.T) {
	c := &Chainer{CNI: CNI{ConfDir: t.TempDir(), BinDir: t.TempDir(), MovableDir: t.TempDir()}, From: write(t, t.TempDir(), map[string]string{plugin: "program"})}
	for _, first := range []string{"bridge", "calico"} {
		write(t, c.CNI.ConfDir, map[string]string{"10-pods.conflist": strings.ReplaceAll(conflist, "bridge", first)})
		_, err := c.Chain()
		require.NoError(t, err)
		copied := files(t, c.CNI.MovableDir)["10-movable.conflist"]
		require.Equal(t, []string{first, "portmap", plugin}, pluginTypes(t, copied))
		require.Equal(t, first != "calico", strings.Contains(copied, `"movable": true`), first)
		require.NotContains(t, files(t, c.CNI.ConfDir)["10-pods.conflist"], "movable")
	}
}

func TestTheHandlerGetsThatCopyOnlyWhileItIsNeeded(t *testing.T) {
	d := newContainerd(t, "containerd", configV3)
	for _, d.movableDir = range []string{"", "/copy", "/copy", ""} {
		require.NoError(t, d.AddHandler(t.Context(), atOnce))
		require.Equal(t, d.movableDir != "", strings.Contains(files(t, d.dir)["config.toml"], `cni_conf_dir = "/copy"`))
	}
	require.Equal(t, 3, d.restarts())
}
