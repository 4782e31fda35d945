package state

import "github.com/drover-mesh/drover/state/internal/table"

// maxWarnings is the longest text of warnings that is stored for a migration, in bytes.
const maxWarnings = 8192

// RecordWarnings sets the warnings of a migration, open or finished. Only its source proposes it, each time with all warnings so
// far. So a text that is shorter than the recorded one is a delayed duplicate, and is ignored.
type RecordWarnings struct {
	Migration string `json:"migration"`
	// Warnings has one warning per line.
	Warnings string `json:"warnings"`
}

// Kind implements [Command].
func (RecordWarnings) Kind() Kind { return KindRecordWarnings }

func (RecordWarnings) requires() (FeatureLevel, string) {
	return LevelWarnings, "recording the warnings of a migration"
}

func (c RecordWarnings) apply(m *Machine) Result {
	g, ok := table.Get(m.t.migrations, c.Migration)
	if !ok {
		return refused("there is no migration %.64q", c.Migration)
	}
	if warnings := clip(c.Warnings, maxWarnings); len(warnings) > len(g.Warnings) {
		g.Warnings = warnings
		m.putMigration(g)
	}
	return Result{OK: true}
}
