package volumes

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfLayerNotes(t *testing.T) {
	layer := state.Digest("sha256:" + strings.Repeat("0", 64))
	fixture.Record(t, "layer-notes", func(dir string, n layerNotes) error {
		path := (&Store{dir: dir}).notesPath(layer)
		return errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), n.write(path))
	}, func(dir string) (layerNotes, error) { return (&Store{dir: dir}).readNotes(layer) })
}
