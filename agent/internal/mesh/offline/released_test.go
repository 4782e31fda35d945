package offline

import (
	"log/slog"
	"testing"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfRecord(t *testing.T) {
	fixture.Record(t, "offline-record", func(dir string, one record) error {
		return (&Records{dir: dir, all: map[string]record{}}).put("u1", one)
	}, func(dir string) (record, error) {
		r, err := Load(dir, slog.New(slog.DiscardHandler))
		return r.all["u1"], err
	})
}
