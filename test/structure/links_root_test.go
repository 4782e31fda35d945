//go:build root

package structure

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The package has the manual without the sources, so a link that works in the repository can break there.
func TestLinksWorkInThePackage(t *testing.T) {
	repo, dir := repository(t), t.TempDir()
	run := func(name string, args ...string) {
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir = repo.root
		cmd.Env = append(cmd.Environ(), "DEB_COMPRESSION=none")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s: %s", name, out)
	}
	binary, unpacked := filepath.Join(dir, "drover"), filepath.Join(dir, "unpacked")
	run("go", "build", "-o", binary, "./cmd/drover")
	run("configs/package/deb.sh", binary, "v1.0.0", dir)
	debs, err := filepath.Glob(filepath.Join(dir, "drover_*.deb"))
	require.NoError(t, err)
	require.Len(t, debs, 1)
	run("dpkg-deb", "--extract", debs[0], unpacked)

	packed := tree{root: filepath.Join(unpacked, "usr/share/doc/drover")}
	require.NoError(t, fs.WalkDir(os.DirFS(packed.root), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			packed.files = append(packed.files, name)
		}
		return err
	}))
	pages := slices.DeleteFunc(slices.Clone(repo.files), func(file string) bool { return !strings.HasPrefix(file, "docs/") })
	require.Subset(t, packed.files, append(pages, "README.md"))
	for _, problem := range checkLinks(packed) {
		t.Error(problem)
	}
}
