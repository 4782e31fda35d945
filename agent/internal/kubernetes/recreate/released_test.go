package recreate

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfSteps(t *testing.T) {
	steps := map[string]string{"1": create, "2": dump, "3": remove, "4": unpack, "5": restore, "6": release, "7": abandon, "8": done}
	fixture.Format(t, "recreation", func(dir string) (err error) {
		for name, step := range steps {
			j := &job{dir: filepath.Join(dir, name)}
			err = errors.Join(err, os.Mkdir(j.dir, 0o700), j.record(step))
		}
		return err
	}, func(t *testing.T, dir string) {
		for name, want := range steps {
			step, err := (&job{dir: filepath.Join(dir, name)}).recorded()
			require.NoError(t, err)
			require.Equal(t, want, step)
		}
	})
}
