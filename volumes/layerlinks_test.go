package volumes

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLinksOfALayerResolveInsideItsRoot(t *testing.T) {
	outside := t.TempDir()
	for name, c := range map[string]struct {
		files []tarFile
		want  string // where the content "x" lands
	}{
		"relative":              {[]tarFile{directory("etc"), symlink("lib", "etc"), regular("lib/f", "x")}, "etc/f"},
		"absolute":              {[]tarFile{symlink("a/b", outside), regular("a/b/f", "x")}, outside + "/f"},
		"above the root":        {[]tarFile{symlink("a", strings.Repeat("../", 20)+outside), regular("a/f", "x")}, outside + "/f"},
		"dots after a link":     {[]tarFile{symlink("a", "b/c"), symlink("d", "a/../e"), regular("d/f", "x")}, "b/e/f"},
		"dots in the name":      {[]tarFile{regular("etc/../f", "x")}, "f"},
		"where a directory was": {[]tarFile{directory("c"), symlink("c", outside), regular("c/f", "x")}, outside + "/f"},
		"where a link was":      {[]tarFile{symlink("c", "d"), directory("c"), regular("c/f", "x")}, "c/f"},
		"its parent was gone":   {[]tarFile{symlink("a/b/c", "/d"), regular("a", ""), directory("a"), regular("a/b/c/f", "x")}, "a/b/c/f"},
		"a hard link to a link": {[]tarFile{symlink("a", "d"), hardLink("b", "a"), regular("b/f", "x")}, "d/f"},
		"a hard link through":   {[]tarFile{symlink("a", "d"), regular("d/f", "x"), hardLink("g", "a/f")}, "g"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t)
			image, err := load(t, s, "x", bytes.NewReader(tarOf(t, c.files...)))
			require.NoError(t, err)
			require.Equal(t, "x", read(t, s.layerPath(image.Digest), c.want))
			left, err := os.ReadDir(outside)
			require.NoError(t, err)
			require.Empty(t, left)
		})
	}
}

func TestAttributesThatCannotBeSetAreDropped(t *testing.T) {
	with := func(f tarFile, names ...string) tarFile {
		f.PAXRecords = map[string]string{}
		for _, name := range names {
			f.PAXRecords["SCHILY.xattr."+name] = "y"
		}
		return f
	}
	var log bytes.Buffer
	s := newStore(t, WithLog(slog.New(slog.NewTextHandler(&log, nil))))
	image, err := load(t, s, "x", bytes.NewReader(tarOf(t,
		with(regular("f", "x"), "com.apple.provenance", "system.nfs4_acl", "trusted.overlay.metacopy", "user.", "user.note"),
		with(directory("d"), "trusted.overlay.impure", "trusted.overlay.opaque", "trusted.overlay.redirect", "user.note"),
		with(symlink("l", "f"), "user.note", "system.posix_acl_access"),
	)))
	require.NoError(t, err)
	for name, want := range map[string][]string{"f": {"user.note"}, "d": {"user.note"}, "l": {}} {
		names, err := listXattrs(filepath.Join(s.layerPath(image.Digest), name))
		require.NoError(t, err)
		require.ElementsMatch(t, want, slices.DeleteFunc(names, hostBound), name)
	}
	require.Regexp(t, `WARN.* count=9 first="com.apple.provenance of f"`, log.String())
}

func FuzzFollowLinks(f *testing.F) {
	f.Add("a/b/c", "../../x", "/a/..")
	f.Add("a", "b", "a")
	f.Fuzz(func(t *testing.T, name, a, b string) {
		links := map[string]string{"a": a, "b": b}
		resolved, err := followLinks(name, func(name string) (string, error) { return links[name], nil })
		if err == nil {
			require.True(t, filepath.IsLocal(resolved), resolved)
			first, _, _ := strings.Cut(resolved, "/")
			require.Empty(t, links[first], resolved)
		}
	})
}
