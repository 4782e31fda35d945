package credential

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Packages under cmd may not import test/fixture.
func TestReleasedCredentialLoads(t *testing.T) {
	archives, err := filepath.Glob("../../../test/upgrade/testdata/*/mesh.tar.gz")
	require.NoError(t, err)
	require.NotEmpty(t, archives)
	for _, archive := range archives {
		text, err := exec.CommandContext(t.Context(), "tar", "-xOf", archive, "./user/ann.yaml").Output()
		require.NoError(t, err)
		c, err := parse(archive, bytes.NewReader(text))
		require.NoError(t, err)
		require.Len(t, c.servers, 1)
		require.Equal(t, []string{"ams", "10.77.1.1:7400"}, []string{c.servers[0].Node, c.servers[0].Address})
	}
}
