package migrate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A journal of either version keeps its steps when it is rewritten.
func FuzzJournal(f *testing.F) {
	seed := &Journal{entries: []Entry{{"freeze", time.Unix(1, 0)}, {"dump", time.Unix(2, 0)}}}
	content, err := seed.encode()
	require.NoError(f, err)
	f.Add(content[:seed.at+blockSize])
	f.Add(content[:seed.at-1])
	f.Add([]byte(`{"role":"source","plan":{}}` + "\n" + `{"step":"freeze"}` + "\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		var j, again Journal
		var err error
		if isLines(data) {
			_, err = j.decodeLines(data)
		} else {
			err = j.decode(data)
		}
		if err != nil {
			return
		}
		require.LessOrEqual(t, j.at, int64(len(data)))
		if data, err = j.encode(); err != nil {
			return // a step does not fit in a block
		}
		require.NoError(t, again.decode(data))
		require.Len(t, again.entries, len(j.entries))
		for i, e := range j.entries {
			require.Equal(t, e.Step, again.entries[i].Step)
		}
	})
}
