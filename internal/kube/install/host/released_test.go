package host

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfSavedCNI(t *testing.T) {
	fixture.Record(t, "cni", func(dir string, c CNI) error { return c.Save(dir) }, LoadCNI)
}

// An uninstall must undo a release's edits.
func TestFormatOfEditedConfigurations(t *testing.T) {
	const config, conflist = "version = 2\n", `{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge"}]}`
	fixture.Format(t, "host-edits", func(dir string) error {
		block, blockErr := handlerBlock([]byte(config), handler{})
		chained, chainErr := withPlugin([]byte(conflist))
		return errors.Join(blockErr, os.WriteFile(filepath.Join(dir, "config.toml"), append([]byte(config), block...), 0o600),
			chainErr, os.WriteFile(filepath.Join(dir, "pods.conflist"), chained, 0o600))
	}, func(t *testing.T, dir string) {
		edited := fixture.Read(t, dir, "config.toml")
		parsed, err := parseContainerd(edited)
		require.NoError(t, err)
		require.True(t, parsed.cri().has(handler{}))
		require.Equal(t, config, string(withoutHandler(edited)))
		unchained, err := withoutPlugin(fixture.Read(t, dir, "pods.conflist"))
		require.NoError(t, err)
		require.JSONEq(t, conflist, string(unchained))
	})
}
