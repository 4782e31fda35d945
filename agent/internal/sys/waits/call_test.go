package waits

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyABlockedThreadHasACall(t *testing.T) {
	c, ok := parseCall("232 0x3 0x7ffc0000 0x1 0xffffffff 0x0 0x0 0x7ffc0010 0x7f000000\n")
	require.True(t, ok)
	require.Equal(t, call{232, [6]uint64{3, 0x7ffc0000, 1, 0xffffffff}}, c)
	for _, line := range []string{"running\n", "-1 0x7ffc0010 0x7f000000\n", ""} {
		_, ok := parseCall(line)
		require.False(t, ok, line)
	}
}

func FuzzParseCall(f *testing.F) {
	f.Add("232 0x3 0x7ffc0000 0x1 0xffffffff 0x0 0x0 0x7ffc0010 0x7f000000")
	f.Fuzz(func(t *testing.T, line string) {
		if _, ok := parseCall(line); ok {
			require.Greater(t, len(line), 12)
		}
	})
}
