//go:build root

package host

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

// CRIU runs code in the pod, so it waits for ever if the fence freezes the pod under it.
func TestAPodThatFailsOverDuringItsDumpIsRemoved(t *testing.T) {
	m := begin(t)
	require.NoError(t, m.load(t.Context(), "fra", "nginx", images["nginx"]))
	db := m.run(t, "fra", []byte(keeper("fenced", "fra", standbyOnNYC+"1s", noGrace, "echo paid >/v/log; "+sleeps)))
	m.awaitNewStandby(t, db.Name)
	reached := make(chan struct{})
	met := m.meet(t, "fra", "checkpoint.seized", func() {
		defer close(reached)
		m.cutOff(t, "fra")
		m.awaitListed(t, "fenced .*Running.* nyc")
	})
	eventually(t, "the pod fails over during an update of its standby", func() error {
		select {
		case <-reached:
			return nil
		default:
			return errors.New("it has not")
		}
	})
	require.True(t, met())
	m.healLinks(t)
	m.awaitGone(t, "fra", db.UID)
	m.awaitOutput(t, "ams", `left-\d+-fenced +fra +\d`, "volume", "ls")
	require.Contains(t, m.inSite(t, "fra", "cat /var/lib/drover/copies/left-*-fenced/data/log"), "paid")
	m.do(t, "ams", "pod", "rm", "fenced")
	m.do(t, "ams", "volume", "rm", "fenced")
}
