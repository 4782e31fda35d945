package host

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const conflist = `{
  "name": "pods", "cniVersion": "1.0.0",
  "plugins": [
    {"type": "bridge", "delegate": {"plugins": [{"type": "other"}]}},
    {"type": "portmap"}
  ],
  "disableCheck": true
}
`

// write creates files, with their directories.
func write(t *testing.T, dir string, content map[string]string) string {
	for name, text := range content {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return dir
}

func pluginTypes(t *testing.T, text string) (types []string) {
	var list struct{ Plugins []struct{ Type string } }
	require.NoError(t, json.Unmarshal([]byte(text), &list))
	for _, p := range list.Plugins {
		types = append(types, p.Type)
	}
	return types
}

func TestPluginIsChainedLastAndRemovedExactly(t *testing.T) {
	before := map[string]string{"00-notes.txt": "", "10-pods.conflist": conflist, "99-unused.conflist": conflist}
	cni := CNI{ConfDir: write(t, t.TempDir(), before), BinDir: t.TempDir()}
	programs := write(t, t.TempDir(), map[string]string{plugin: "program"})
	for _, rewritten := range []string{conflist, strings.Replace(conflist, `{"type": "portmap"}`, pluginEntry+`, {"type": "portmap"}`, 1), conflist} {
		write(t, cni.ConfDir, map[string]string{"10-pods.conflist": rewritten})
		_, err := cni.Check()
		require.ErrorContains(t, err, "is not the last plugin")
		require.NoError(t, cni.Chain(programs))
		_, err = cni.Check()
		require.NoError(t, err)
		require.Equal(t, []string{"bridge", "portmap", plugin}, pluginTypes(t, files(t, cni.ConfDir)["10-pods.conflist"]))
	}
	require.Equal(t, conflist, files(t, cni.ConfDir)["99-unused.conflist"])
	require.Equal(t, map[string]string{plugin: "program"}, files(t, cni.BinDir))

	require.NoError(t, cni.Unchain())
	require.NoError(t, cni.RemovePlugin())
	require.Equal(t, before, files(t, cni.ConfDir))
	require.Empty(t, files(t, cni.BinDir))
}

func TestUnusableCNIConfigIsLeftAlone(t *testing.T) {
	programs := write(t, t.TempDir(), map[string]string{plugin: "program"})
	for want, before := range map[string]map[string]string{
		"has no network configuration": {},
		"a single plugin":              {"00-first.conf": `{"type": "bridge"}`, "10-pods.conflist": conflist},
		"not a JSON object":            {"10-pods.conflist": conflist[:40]}, // the CNI is still writing it
		"is not a list":                {"10-pods.conflist": `{"plugins": {}}`},
		"no plugin that sets up":       {"10-pods.conflist": `{"plugins": []}`},
	} {
		cni := CNI{ConfDir: write(t, t.TempDir(), before), BinDir: t.TempDir()}
		require.ErrorContains(t, cni.Chain(programs), want)
		require.Equal(t, before, files(t, cni.ConfDir))
	}
}

func FuzzWithPlugin(f *testing.F) {
	for _, seed := range []string{conflist, `{"plugins":[{}]}`, `{"plugins":[` + pluginEntry + `,{}]}`, "null"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		chained, err := withPlugin(text)
		if err != nil {
			return
		}
		require.True(t, json.Valid(chained))
		again, err := withPlugin(chained)
		require.NoError(t, err)
		require.Equal(t, chained, again)
		want, err := withoutPlugin(text)
		require.NoError(t, err)
		plain, err := withoutPlugin(chained)
		require.NoError(t, err)
		require.Equal(t, string(want), string(plain))
	})
}
