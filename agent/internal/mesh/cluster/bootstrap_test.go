package cluster

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state/quorum"
)

func TestSingleServerBootstrapsOnce(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct {
		servers []string
		want    []quorum.Server
	}{
		{[]string{"ams"}, nil},
		{[]string{"ams", "fra"}, []quorum.Server{{Name: "ams"}, {Name: "fra"}}}, // the other server must agree
		{[]string{"fra"}, []quorum.Server{{Name: "fra"}}},                       // only names a node to contact
		{nil, nil},
	} {
		config := configs.Config{Node: "ams", Identity: dir, Servers: c.servers}
		before, err := BootstrapServers(config)
		require.NoError(t, err)
		require.Len(t, before, len(c.servers))
		require.NoError(t, markBootstrapped(config))
		after, err := BootstrapServers(config)
		require.NoError(t, err)
		require.Equal(t, c.want, after, c.servers)
		require.NoError(t, os.RemoveAll(filepath.Join(dir, bootstrapMark)))
	}
	_, err := BootstrapServers(configs.Config{Node: "ams", Identity: filepath.Join(dir, "a\x00b"), Servers: []string{"ams"}})
	require.Error(t, err)
	require.Error(t, markBootstrapped(configs.Config{Node: "ams", Identity: filepath.Join(dir, "none"), Servers: []string{"ams"}}))
}
