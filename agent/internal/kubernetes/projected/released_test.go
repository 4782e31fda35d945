package projected

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfAttachment(t *testing.T) {
	fixture.Format(t, "projected-volumes", func(dir string) error {
		return os.WriteFile(filepath.Join(dir, Volumes{}.Name()), newNode(t, sourceVersion, "secret").save(t), 0o600)
	}, func(t *testing.T, dir string) {
		file := filepath.Join(dir, Volumes{}.Name())
		saved, err := decode(fixture.Read(t, file))
		require.NoError(t, err)
		require.Len(t, saved, 1)
		fixture.AssertEncodesTo(t, file, saved)
	})
}
