package projected

import (
	"encoding/json"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/kube"
)

const (
	sourceVersion = "..2026_01_02_03_04_05.111"
	targetVersion = "..2026_06_07_08_09_10.222"
)

// node is the directory of the volume config.
type node string

func (n node) ProjectedDirs(string) (map[string]string, error) {
	return map[string]string{"config": string(n)}, nil
}

func (n node) path(name string) string { return filepath.Join(string(n), name) }

func (n node) names(t testing.TB) (names []string) {
	entries, err := os.ReadDir(string(n))
	require.NoError(t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func (n node) read(t testing.TB, name string) string {
	data, err := os.ReadFile(n.path(name))
	require.NoError(t, err)
	return string(data)
}

// newNode lays out a volume with the key dir/key as the kubelet does.
func newNode(t testing.TB, version, text string) node {
	n := node(filepath.Join(t.TempDir(), "volumes/plugin/config"))
	require.NoError(t, os.MkdirAll(n.path(version+"/dir"), 0o755))
	require.NoError(t, os.WriteFile(n.path(version+"/dir/key"), []byte(text), 0o440))
	require.NoError(t, os.Symlink(version, n.path(dataLink)))
	require.NoError(t, os.Symlink(dataLink+"/dir", n.path("dir")))
	return n
}

func (n node) save(t testing.TB) []byte {
	data, err := Volumes{n}.Save(t.Context(), kube.Move{})
	require.NoError(t, err)
	return data
}

func twice(t *testing.T, do func() error) {
	require.NoError(t, do())
	require.NoError(t, do())
}

func TestEqualContentsKeepTheSourcesPaths(t *testing.T) {
	source, target := newNode(t, sourceVersion, "same"), newNode(t, targetVersion, "same")
	modified := time.Unix(1000, 5)
	require.NoError(t, os.Chtimes(source.path("dir/key"), modified, modified))
	before, err := os.Stat(target.path("dir/key"))
	require.NoError(t, err)

	twice(t, func() error { return Volumes{target}.Load(t.Context(), kube.Move{}, source.save(t)) })
	require.Equal(t, "same", target.read(t, targetVersion+"/dir/key"), "the kubelet may be reading it")
	twice(t, func() error { return Volumes{target}.Finish(t.Context(), kube.Move{}) })

	require.Equal(t, source.names(t), target.names(t))
	after, err := os.Stat(target.path("dir/key"))
	require.NoError(t, err)
	require.True(t, os.SameFile(before, after), "a subPath mount would refer to a deleted file")
	require.True(t, modified.Equal(after.ModTime()))
}

func TestOtherContentsLastOnlyForTheRestore(t *testing.T) {
	source, target := newNode(t, sourceVersion, "old secret"), newNode(t, targetVersion, "new")
	before := target.names(t)
	twice(t, func() error { return Volumes{target}.Load(t.Context(), kube.Move{}, source.save(t)) })
	require.Equal(t, "new", target.read(t, "dir/key"))
	restored, err := os.Open(target.path(sourceVersion + "/dir/key"))
	require.NoError(t, err)
	defer restored.Close()
	info, err := restored.Stat()
	require.NoError(t, err)
	require.Equal(t, fs.FileMode(0o440), info.Mode())

	twice(t, func() error { return Volumes{target}.Finish(t.Context(), kube.Move{}) })
	require.Equal(t, before, target.names(t))
	text, err := io.ReadAll(restored)
	require.NoError(t, err)
	require.Equal(t, "old secret", string(text))
}

func TestLoadContinuesAfterAnInterruptedRename(t *testing.T) {
	source, target := newNode(t, sourceVersion, "same"), newNode(t, targetVersion, "same")
	root, err := os.OpenRoot(string(target))
	require.NoError(t, err)
	defer root.Close()
	require.NoError(t, rename(root, targetVersion, sourceVersion))
	require.NoError(t, Volumes{target}.Load(t.Context(), kube.Move{}, source.save(t)))
	require.NoError(t, Volumes{target}.Finish(t.Context(), kube.Move{}))
	require.Equal(t, source.names(t), target.names(t))
	require.Equal(t, "same", target.read(t, "dir/key"))
}

func TestBadInputIsRefused(t *testing.T) {
	top := entry{Path: ".", Mode: fs.ModeDir | 0o755}
	for want, v := range map[string]volume{
		"is not a version directory": {Version: dataLink, Files: tree{top}},
		"no top directory":           {Version: sourceVersion},
		`written "../key"`:           {Version: sourceVersion, Files: tree{top, {Path: "../key"}}},
		`written "link"`:             {Version: sourceVersion, Files: tree{top, {Path: "link", Mode: fs.ModeSymlink}}},
		`written "setuid"`:           {Version: sourceVersion, Files: tree{top, {Path: "setuid", Mode: fs.ModeSetuid}}},
	} {
		data, err := json.Marshal(map[string]volume{"config": v})
		require.NoError(t, err)
		require.ErrorContains(t, Volumes{newNode(t, targetVersion, "")}.Load(t.Context(), kube.Move{}, data), want)
	}
	large := newNode(t, sourceVersion, "")
	require.NoError(t, os.WriteFile(large.path("dir/large"), nil, 0o600))
	require.NoError(t, os.Truncate(large.path("dir/large"), maxBytes+1))
	_, err := Volumes{large}.Save(t.Context(), kube.Move{})
	require.ErrorIs(t, err, errTooLarge)
}

// Whatever the source sends, the kubelet's own files stay, and nothing is written outside the volume.
func FuzzLoad(f *testing.F) {
	f.Add(newNode(f, sourceVersion, "same").save(f))
	f.Add(newNode(f, sourceVersion, "other").save(f))
	f.Add(newNode(f, targetVersion, "other").save(f))
	f.Fuzz(func(t *testing.T, data []byte) {
		target := newNode(t, targetVersion, "same")
		_ = Volumes{target}.Load(t.Context(), kube.Move{}, data)
		require.NoError(t, Volumes{target}.Finish(t.Context(), kube.Move{}))
		require.Equal(t, "same", target.read(t, "dir/key"))
		require.Len(t, target.names(t), 3)
		require.Equal(t, []string{"config"}, node(target.path("..")).names(t))
	})
}

func BenchmarkTokenVolume(b *testing.B) {
	source, target := newNode(b, sourceVersion, string(make([]byte, 2500))), newNode(b, targetVersion, "other")
	for b.Loop() {
		require.NoError(b, Volumes{target}.Load(b.Context(), kube.Move{}, source.save(b)))
	}
}
