package drills

import (
	"testing"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfRegistration(t *testing.T) {
	fixture.Record(t, "drill", save, load)
}
