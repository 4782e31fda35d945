package teardown

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/state"
)

// NoteRestart records why a pod starts without the memory of its origin. The note is removed with the local copy.
func (t *Teardown) NoteRestart(p state.Pod, why string) error {
	path := t.restartFile(p.UID)
	if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(path, fmt.Append(nil, p.Origin.Epoch, " ", why), 0o600)
}

// Restarted returns what NoteRestart has recorded for a pod's origin, or "".
func (t *Teardown) Restarted(p state.Pod) string {
	note, _ := bounded.ReadRecord(t.restartFile(p.UID)) // most pods have none
	if why, ok := strings.CutPrefix(string(note), fmt.Sprint(p.Origin.Epoch, " ")); ok {
		return why
	}
	return ""
}

func (t *Teardown) restartFile(uid string) string { return t.failureFile(uid) + ".restarted" }
