package member

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/fixture"
)

// An earlier commit wrote this file, see docs/develop/compatibility.md.
func TestRecordOfAnEarlierCommitOpens(t *testing.T) {
	fixture.Each(t, "kubernetes", func(t *testing.T, dir string) {
		require.NoError(t, os.Mkdir(filepath.Join(dir, "identity"), 0o700))
		r, admitted, err := (&Member{Dir: dir}).load()
		require.NoError(t, err)
		require.True(t, admitted)
		fixture.AssertEncodesTo(t, filepath.Join(dir, "member.json"), r)
	})
}
