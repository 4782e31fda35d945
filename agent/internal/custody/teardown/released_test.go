package teardown

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfFailure(t *testing.T) {
	in := func(dir string) *Teardown { return &Teardown{Node: &node.Node{StateDir: dir}} }
	fixture.Record(t, "memory-lost", func(dir, why string) error {
		file := in(dir).failureFile("u1")
		return errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(why), 0o600))
	}, func(dir string) (string, error) { return in(dir).Failure("u1"), nil })
}

func TestFormatOfRestart(t *testing.T) {
	in := func(dir string) *Teardown { return &Teardown{Node: &node.Node{StateDir: dir}} }
	pod := state.Pod{UID: "u1", Origin: &state.Origin{Epoch: 7}}
	fixture.Record(t, "restarted", func(dir, why string) error { return in(dir).NoteRestart(pod, why) },
		func(dir string) (string, error) { return in(dir).Restarted(pod), nil })
}
