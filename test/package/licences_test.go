//go:build packaging

package packaging

import (
	"debug/buildinfo"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func (s system) notices(t *testing.T) { requireNotices(t, string(s)) }

// requireNotices checks that the files of a package have a licence text for every module that its binary lists.
func requireNotices(t *testing.T, root string) {
	t.Helper()
	info, err := buildinfo.ReadFile(filepath.Join(root, "usr/bin/drover"))
	require.NoError(t, err)
	require.NotEmpty(t, info.Deps)

	notices := map[string]string{}
	for section := range strings.SplitSeq(run(t, nil, "zcat", filepath.Join(root, "usr/share/doc/drover/third-party-notices.gz")), "\n======== ") {
		title, text, _ := strings.Cut(section, "\n")
		notices[title] = text
	}
	assert.Contains(t, notices["Go standard library "+info.GoVersion], "The Go Authors")
	for _, dep := range info.Deps {
		text := notices[dep.Path+"@"+dep.Version]
		assert.Regexp(t, `Permission is hereby granted|Permission to use|Redistribution and use|Apache License|Mozilla Public License`, text, dep.Path)
		if dep.Path == "github.com/hashicorp/raft" {
			assert.Contains(t, text, "Mozilla Public License")
		}
	}
}

// criuSource checks that drover-criu carries the GPL, and source to which all of its patches apply.
func (s system) criuSource(t *testing.T) {
	copyright, err := os.ReadFile(s.path("/usr/share/doc/drover-criu/copyright"))
	require.NoError(t, err)
	require.Contains(t, string(copyright), "END OF TERMS AND CONDITIONS")
	require.Contains(t, string(copyright), "/usr/src/drover-criu")

	source := s.path("/usr/src/drover-criu")
	run(t, nil, "diff", "--recursive", "configs/criu", filepath.Join(source, "criu"))
	run(t, nil, "sh", "-ec", `cd "$1"; tar -xJf "$0/criu.orig.tar.xz" --strip-components=1; cat "$0"/criu/*.patch | patch -p1`, source, t.TempDir())
}
