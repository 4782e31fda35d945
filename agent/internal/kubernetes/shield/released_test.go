package shield

import (
	"path/filepath"
	"testing"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfShield(t *testing.T) {
	fixture.Record(t, "shield", func(dir string, saved shieldFile) error {
		return (&Shield{path: filepath.Join(dir, "shield.json")}).save(saved)
	}, func(dir string) (shieldFile, error) {
		s, err := OpenShield(filepath.Join(dir, "shield.json"), nil)
		if err != nil {
			return shieldFile{}, err
		}
		return s.saved, nil
	})
}
