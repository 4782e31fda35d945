package state

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// Old and new servers apply the same log, so each command of the first release must keep its result, the text of a refusal included,
// and snapshots must keep their bytes. The digest is what this test computes on commit 786edb9.
func TestResultsMatchTheFirstRelease(t *testing.T) {
	const want = "e049b827515babb03f74c6b4cd656114f7387e85a7078c9ac132c58ed0cb49b8"
	digest := sha256.New()
	for seed := range uint64(4) {
		m, w := New(), newWorkload(seed)
		for step := range 2000 {
			require.NoError(t, json.NewEncoder(digest).Encode(m.ApplyOnce(w.next(m.View()))))
			if step%200 == 0 {
				require.NoError(t, m.Snapshot(digest))
				var err error
				m, err = restored(m)
				require.NoError(t, err)
			}
		}
		require.NoError(t, m.Snapshot(digest))
	}
	require.Equal(t, want, fmt.Sprintf("%x", digest.Sum(nil)))
}
