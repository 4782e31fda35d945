package sockets

import (
	"testing"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfRecord(t *testing.T) {
	in := func(dir string) Pod { return Pod{Containers: []Container{{Images: dir}}} }
	fixture.Record(t, "sockets", func(dir string, r record) error { return in(dir).writeRecord(r) }, func(dir string) (record, error) {
		r, _, err := in(dir).readRecord()
		return r, err
	})
}
