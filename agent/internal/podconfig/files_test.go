package podconfig

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestStoredInputsStillOpen(t *testing.T) {
	const file = "../../../test/upgrade/testdata/secrets/inputs.json"
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	var in Inputs
	require.NoError(t, json.Unmarshal(data, &in))
	fixture.AssertEncodesTo(t, file, in)
}

func TestAVolumeFollowsItsSources(t *testing.T) {
	p, err := Decode(fmt.Appendf(nil, `{"spec":{"securityContext":{"fsGroup":%d},"containers":[{"volumeMounts":[{"name":"v"}]}],
		"volumes":[{"name":"v","projected":{"defaultMode":256,"sources":[{"configMap":{"name":"c"}},{"downwardAPI":{"items":[{"path":"name"}]}},
		{"configMap":{"name":"c","optional":true,"items":[{"key":"a","path":"bin/run","mode":493},{"key":"absent","path":"absent"}]}}]}}]}}`, os.Getgid()))
	require.NoError(t, err)
	treesOf := func(data map[string][]byte) (map[string]Tree, error) {
		in := Inputs{Objects: map[string]Object{"ConfigMap c": {Data: data}}}
		return in.Trees(&p.Spec, func(corev1.DownwardAPIVolumeFile) string { return "web" })
	}
	dir, pinned := t.TempDir(), t.TempDir()
	publish := func(key string) string {
		trees, err := treesOf(map[string][]byte{key: []byte("1")})
		require.NoError(t, err)
		require.NoError(t, trees["v"].Publish(dir))
		require.NoError(t, trees["v"].Copy("bin/", pinned, key))
		version, err := os.Readlink(dir + "/..data")
		require.NoError(t, err)
		return version
	}
	first := publish("a")
	for file, want := range map[string]string{dir + "/a": "440 1", dir + "/name": "440 web", dir + "/bin/run": "755 1", pinned + "/a/run": "755 1"} {
		info, err := os.Stat(file)
		require.NoError(t, err)
		data, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Equal(t, want, fmt.Sprintf("%o %s", info.Mode(), data), file)
	}
	require.Equal(t, first, publish("a"), "the same contents are no update")
	require.NoError(t, MakeMountPoint(dir, "nested", pinned))
	second := publish("b")
	names, err := fs.Glob(os.DirFS(dir), "*")
	require.NoError(t, err)
	require.Equal(t, []string{second, "..data", "b", "name", "nested"}, names)

	_, err = treesOf(map[string][]byte{"a": make([]byte, maxBytes/2)})
	require.ErrorContains(t, err, "exceed 64 MiB")
}
