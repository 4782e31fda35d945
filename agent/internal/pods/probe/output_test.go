package probe

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAProbesOutputIsOneShortLine(t *testing.T) {
	require.Equal(t, "no route ? to db", oneLine("\x1b]0;title\a\x1b[1;31mno\x1b[0m\r\n route \xff\u009b to\u202e\tdb\n"))
	var out output
	for range 3 {
		n, err := fmt.Fprint(&out, strings.Repeat("x", maxBody-1))
		require.NoError(t, err)
		require.Equal(t, maxBody-1, n)
	}
	require.Len(t, out, maxBody)
	require.Equal(t, strings.Repeat("x", maxQuoted)+"...", oneLine(string(out)))
}
