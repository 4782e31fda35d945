package audit

import (
	"bytes"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestReleasedLogContinues(t *testing.T) {
	fixture.Each(t, "mesh", func(t *testing.T, dir string) {
		for file, next := range map[string]Entry{
			"ams/var/lib/drover/audit/changes.jsonl":  {Who: "user:today"},
			"fra/var/lib/drover/audit/refusals.jsonl": {Who: "user:today", Result: Denied},
		} {
			file = filepath.Join(dir, file)
			var released []Entry
			for line := range bytes.Lines(fixture.Read(t, file)) {
				released = append(released, fixture.Decode[Entry](t, line))
			}
			require.NoError(t, Open(filepath.Dir(file), slog.New(slog.DiscardHandler)).Record(next))
			now := entries(t, file)
			require.Len(t, now, len(released)+1)
			require.Equal(t, released, now[:len(released)])
		}
	})
}
