package runc

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A process chooses its own name, which may look like the fields after it.
func FuzzParseStartTime(f *testing.F) {
	for _, name := range []string{"redis", "a) Z 1 2", "(", "a\nb"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		ParseStartTime(name) // must not panic
		ticks, alive := ParseStartTime("7 (" + name + ") S" + strings.Repeat(" 0", 18) + " 4242 0 0\n")
		require.True(t, alive)
		require.EqualValues(t, 4242, ticks)
	})
}
