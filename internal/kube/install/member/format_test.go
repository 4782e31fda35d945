package member

import (
	"os"
	"testing"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfRecord(t *testing.T) {
	fixture.Record(t, "member", func(dir string, r record) error { return (&Member{Dir: dir}).save(r) }, func(dir string) (record, error) {
		m := &Member{Dir: dir}
		if err := os.Mkdir(m.identity(), 0o700); err != nil {
			return record{}, err
		}
		r, _, err := m.load()
		return r, err
	})
}
