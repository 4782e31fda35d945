package cluster

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/transport"
)

// A damaged or oversized list of servers makes a node trust none of them.
func FuzzLoadPersisted(f *testing.F) {
	const limit = 256
	for _, seed := range []string{`[{"name":"ams"}]`, `[{"name":"ams"},1]`, `[{}]` + strings.Repeat(" ", limit)} {
		f.Add([]byte(seed))
	}
	path := filepath.Join(f.TempDir(), transport.ServersFile)
	f.Fuzz(func(t *testing.T, data []byte) {
		require.NoError(t, os.WriteFile(path, data, 0o600))
		var want []transport.Server
		if len(data) > limit || json.Unmarshal(data, &want) != nil {
			want = nil
		}
		require.Equal(t, want, LoadPersisted[transport.Server](path, limit, "", slog.New(slog.DiscardHandler)).List())
	})
}
