package faults

import (
	"testing"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfRecord(t *testing.T) {
	fixture.Record(t, "fault", func(dir string, r *record) error {
		r.file = recordFile(dir, "d1+0")
		return r.save()
	}, func(dir string) (*record, error) { return load(recordFile(dir, "d1+0")) })
}
