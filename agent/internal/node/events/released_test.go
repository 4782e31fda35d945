package events

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestReleasedHistoryOpens(t *testing.T) {
	fixture.Each(t, "mesh", func(t *testing.T, dir string) {
		path := filepath.Join(dir, "ams/var/lib/drover/history")
		released := fixture.Read(t, path)
		l := open(t, path)
		require.NoError(t, l.Flush())
		require.Equal(t, released, fixture.Read(t, path), "the log cuts off what it cannot read")
		require.NotEmpty(t, messages(l, "sleeper"))
		report := l.Report(filepath.Base(fixture.Find(t, dir, "moving/fra/run/drover/moves/*")))
		require.Equal(t, []string{"ams", "fra"}, []string{report.From, report.To})
	})
}
