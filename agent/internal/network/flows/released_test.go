package flows

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfConnections(t *testing.T) {
	connections := [][]byte{image(0, podPort, service, backend, podPort), image(viaAms, outside, podPort, podPort, outside)}
	fixture.Format(t, "conntrack", func(dir string) error {
		return os.WriteFile(filepath.Join(dir, imageName), bytes.Join(connections, []byte("\n")), 0o600)
	}, func(t *testing.T, dir string) {
		released := fixture.Read(t, dir, imageName)
		all, err := topologyOf(testMesh(t).View(), "fra", testPod).parse(released)
		require.NoError(t, err)
		require.Len(t, all, len(connections))
		for line := range bytes.Lines(released) {
			fixture.Decode[conntrack.Flow](t, line)
		}
	})
}
