package preserve

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAcceptedNamesEachFindingExactly(t *testing.T) {
	list := Accepted("sqlite, landlock").With("semaphore-undo,sqlite")
	require.Equal(t, Accepted("landlock,semaphore-undo,sqlite"), list)
	require.Empty(t, list.Check())
	require.True(t, list.Has(SQLite))
	require.False(t, list.Has(Dovecot))
	require.False(t, Accepted("sqlite3").Has(SQLite))
	require.Contains(t, Accepted("sqlite,all").Check(), `"all" is not one of sqlite, `)
	require.Contains(t, Accepted(strings.Repeat("sqlite,", 200)).Check(), "longer than 1024 bytes")
}

func TestDocsExplainEveryFinding(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/limits.md")
	require.NoError(t, err)
	for _, name := range Findings() {
		require.Contains(t, string(page), "\n| `"+name+"` | ")
	}
}

func FuzzAccepted(f *testing.F) {
	f.Add("sqlite, ,landlock", "x")
	f.Fuzz(func(t *testing.T, a, b string) {
		both := Accepted(a).With(Accepted(b))
		for _, name := range Findings() {
			require.Equal(t, Accepted(a).Has(name) || Accepted(b).Has(name), both.Has(name))
		}
		require.Less(t, len(both.Check()), 1024)
	})
}
