package preserve

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/drover-mesh/drover/test/fixture"
)

// A checkpoint has these among its needs.
func TestFormatOfHarm(t *testing.T) {
	fixture.Record(t, "harm", func(dir string, h Harm) error {
		text, err := json.Marshal(h)
		return errors.Join(err, os.WriteFile(filepath.Join(dir, "harm.json"), text, 0o600))
	}, func(dir string) (h Harm, err error) {
		err = json.Unmarshal(fixture.Read(t, dir, "harm.json"), &h)
		return h, err
	})
}
