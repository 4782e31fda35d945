package migrate

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/test/fixture"
)

func TestNotesCountUntilAReboot(t *testing.T) {
	n, p := Notes{Dir: t.TempDir(), Boot: "first"}, Plan{ID: "m-1", Armable: true}
	unknown := []decide.Step{decide.Rebooted}
	require.Equal(t, unknown, n.steps(p, AsSource), "a reboot empties the run directory")
	require.Error(t, n.add(p, AsSource, decide.Handover), "a step without its boot ID would mean nothing")

	require.NoError(t, n.create(p, AsSource))
	require.Empty(t, n.steps(p, AsSource))
	require.NoError(t, n.add(p, AsSource, decide.Handover))
	require.Equal(t, []decide.Step{decide.Handover}, n.steps(p, AsSource))
	require.Equal(t, unknown, Notes{Dir: n.Dir, Boot: "second"}.steps(p, AsSource), "a run directory on a disk may have lost the last line")
	require.Empty(t, n.steps(Plan{ID: "m-2"}, AsSource), "the journal has all steps of other moves")

	require.NoError(t, n.remove(p, AsSource))
	require.NoFileExists(t, n.path(p, AsSource))
}

func TestFormatOfNotes(t *testing.T) {
	want := Plan{ID: "m-1", Armable: true, Processes: 3, Terms: Terms{Handover: HandoverEarly}}
	fixture.Format(t, "move-notes", func(dir string) error {
		n := Notes{Dir: dir, Boot: "boot"}
		text, err := json.Marshal(want)
		return errors.Join(err, os.WriteFile(filepath.Join(dir, "plan.json"), text, 0o600), n.create(want, AsSource), n.add(want, AsSource, decide.Handover))
	}, func(t *testing.T, dir string) {
		got := fixture.Decode[Plan](t, fixture.Read(t, dir, "plan.json"))
		require.Equal(t, want.Terms, got.Terms)
		require.Equal(t, want.Processes, got.Processes)
		require.Equal(t, []decide.Step{decide.Handover}, Notes{Dir: dir, Boot: "boot"}.steps(got, AsSource))
	})
}

func FuzzNotes(f *testing.F) {
	f.Add("boot\nhandover\n")
	f.Add("bo")
	n, p := Notes{Dir: f.TempDir(), Boot: "boot"}, Plan{ID: "m-1", Armable: true}
	f.Fuzz(func(t *testing.T, content string) {
		require.NoError(t, os.WriteFile(n.path(p, AsTarget), []byte(content), 0o600))
		other := Notes{Dir: n.Dir, Boot: content + "-other"}
		require.Equal(t, []decide.Step{decide.Rebooted}, other.steps(p, AsTarget))
		require.LessOrEqual(t, len(n.steps(p, AsTarget)), maxNotes/2)
	})
}
