//go:build root

package volumes

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// An image shows what extracting its layers in order would give.
func TestLayersApplyLikeTars(t *testing.T) {
	needRoot(t)
	private := directory("usr/lib/")
	private.Mode, private.uid = 0o750, 1234
	lower := []tarFile{directory("./"), directory("usr/"), private, regular("usr/lib/old", "1"), symlink("lib", "usr/lib")}
	const link = "lib?L--------- "
	const usr = link + "usr/ usr/lib/ "
	for name, c := range map[string]struct {
		layers [][]tarFile
		want   string
	}{
		"below a lower link":  {[][]tarFile{{regular("lib/new", "2")}}, usr + "usr/lib/new=2 usr/lib/old=1"},
		"deep below it":       {[][]tarFile{{regular("lib/a/new", "2"), directory("lib/b/")}}, usr + "usr/lib/a/ usr/lib/a/new=2 usr/lib/b/ usr/lib/old=1"},
		"in two layers":       {[][]tarFile{{regular("lib/old", "2"), regular("lib/x", "2")}, {regular("lib/old", "3")}}, usr + "usr/lib/old=3 usr/lib/x=2"},
		"replaced later":      {[][]tarFile{{regular("lib/old", "2")}, {regular("usr/lib/old", "3")}}, usr + "usr/lib/old=3"},
		"deleted later":       {[][]tarFile{{regular("lib/new", "2")}, {regular("usr/lib/.wh.new", "")}}, usr + "usr/lib/old=1"},
		"deleted through it":  {[][]tarFile{{regular("lib/x", "2")}, {regular("lib/.wh.x", ""), regular("lib/.wh.old", "")}}, link + "usr/ usr/lib/"},
		"a link to a link":    {[][]tarFile{{symlink("l", "/lib")}, {regular("l/old", "2")}}, "l?L--------- " + usr + "usr/lib/old=2"},
		"own link to a lower": {[][]tarFile{{symlink("l", "lib"), regular("l/old", "2")}}, "l?L--------- " + usr + "usr/lib/old=2"},
		"a link to the root":  {[][]tarFile{{symlink("l", "../..")}, {regular("l/a", "2")}}, "a=2 l?L--------- " + usr + "usr/lib/old=1"},
		"a directory instead": {[][]tarFile{{directory("lib/"), regular("lib/new", "2")}}, "lib/ lib/new=2 usr/ usr/lib/ usr/lib/old=1"},
		"the link is deleted": {[][]tarFile{{regular(".wh.lib", ""), regular("lib/new", "2")}}, "lib/ lib/new=2 usr/ usr/lib/ usr/lib/old=1"},
		"a loop":              {[][]tarFile{{symlink("l", "l")}, {regular("l/a", "2")}}, "l/ l/a=2 " + usr + "usr/lib/old=1"},

		"whiteouts of any type": {[][]tarFile{{regular(".wh.a", "x"), hardLink("usr/lib/.wh.old", ".wh.a"), symlink(".wh.lib", "y")}}, "usr/ usr/lib/"},
		"files of AUFS": {
			[][]tarFile{{
				regular(".wh..wh.aufs", ""), directory(".wh..wh.orph/"), regular(".wh..wh.orph/x", "x"),
				directory(".wh..wh.plnk/"), regular(".wh..wh.plnk/12.34", "2"), hardLink("a", ".wh..wh.plnk/12.34"),
			}},
			"a=2 " + usr + "usr/lib/old=1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t)
			layers := [][]byte{tarOf(t, lower...)}
			for _, files := range c.layers {
				layers = append(layers, tarOf(t, files...))
			}
			image, err := load(t, s, "x", bytes.NewReader(tarDir(t, layoutOf(t, map[string]any{"x:1": imageOf(t, layers...)}))))
			require.NoError(t, err)
			root := mounted(t, s, "pod-1", image.Layers)
			require.Equal(t, c.want, show(t, root.Path))
			var st unix.Stat_t
			require.NoError(t, unix.Lstat(filepath.Join(root.Path, "usr/lib"), &st))
			require.Equal(t, []uint32{0o750, 1234}, []uint32{st.Mode & 0o7777, st.Uid})
			for _, layer := range image.Layers {
				_, err := s.Verify(t.Context(), layer)
				require.NoError(t, err)
			}
		})
	}
}

func TestLowerLinksStayInTheRoot(t *testing.T) {
	needRoot(t)
	s, outside := newStore(t), t.TempDir()
	image := imageOf(t, tarOf(t, symlink("l", outside)), tarOf(t, regular("l/new", "x")))
	loaded, err := load(t, s, "x", bytes.NewReader(tarDir(t, layoutOf(t, map[string]any{"x:1": image}))))
	require.NoError(t, err)
	require.Equal(t, "x", read(t, mounted(t, s, "pod-1", loaded.Layers).Path, outside, "new"))
	left, err := os.ReadDir(outside)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestHardLinksBelowALowerLinkStayLinked(t *testing.T) {
	needRoot(t)
	s := newStore(t)
	image := imageOf(t, tarOf(t, directory("usr/"), symlink("l", "usr"), symlink("m", "usr")),
		tarOf(t, regular("l/a", "1"), hardLink("l/b", "l/a"), regular("m/b", "2"), hardLink("m/c", "l/a")))
	loaded, err := load(t, s, "x", bytes.NewReader(tarDir(t, layoutOf(t, map[string]any{"x:1": image}))))
	require.NoError(t, err)
	root := mounted(t, s, "pod-1", loaded.Layers)
	require.Equal(t, "l?L--------- m?L--------- usr/ usr/a=1 usr/b=2 usr/c=1", show(t, root.Path))
	var st unix.Stat_t
	require.NoError(t, unix.Lstat(filepath.Join(root.Path, "usr/c"), &st))
	require.EqualValues(t, 2, st.Nlink)
}
