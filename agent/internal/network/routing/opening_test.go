package routing

import (
	"testing"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfOpeningConnections(t *testing.T) {
	fixture.Record(t, "opening", writeOpening, readOpening)
}
