package migrate

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/internal/bounded"
)

// maxNotes limits a file of notes. It has a boot ID and at most a few steps.
const maxNotes = 4096

// Notes keeps the steps that a move takes while its pod is frozen. They are never synced, so they only count until the host reboots.
// Each end of a move has a file with a line for the boot ID, and one for each step.
type Notes struct {
	Dir  string // "" syncs those steps to the journal, and makes no move armable
	Boot string // differs after each boot of the host
}

func (n Notes) path(p Plan, role Role) string { return filepath.Join(n.Dir, p.ID+"."+string(role)) }

func (n Notes) keeps(p Plan) bool { return p.Armable && n.Dir != "" }

// create also allocates the page that all notes will fit in.
func (n Notes) create(p Plan, role Role) error {
	if !n.keeps(p) {
		return nil
	}
	err := os.MkdirAll(n.Dir, 0o700)
	if err == nil {
		err = os.WriteFile(n.path(p, role), []byte(n.Boot+"\n"), 0o600)
	}
	return during("creating the notes of move "+p.ID, err)
}

func (n Notes) add(p Plan, role Role, s decide.Step) error {
	f, err := os.OpenFile(n.path(p, role), os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		_, err = fmt.Fprintln(f, s)
		err = errors.Join(err, f.Close())
	}
	return during("writing the notes of move "+p.ID, err)
}

// steps returns what an earlier agent has noted, or Rebooted if that can't be known.
func (n Notes) steps(p Plan, role Role) (all []decide.Step) {
	if !n.keeps(p) {
		return nil
	}
	content, err := bounded.ReadFile(n.path(p, role), maxNotes)
	lines := strings.Fields(string(content))
	if err != nil || len(lines) == 0 || lines[0] != n.Boot {
		return []decide.Step{decide.Rebooted}
	}
	for _, line := range lines[1:] {
		all = append(all, decide.Step(line))
	}
	return all
}

func (n Notes) remove(p Plan, role Role) error {
	if !n.keeps(p) {
		return nil
	}
	return removeIfThere(n.path(p, role))
}
