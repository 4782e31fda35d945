//go:build root

package host

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/wan"
)

func TestShortLeaseIsReported(t *testing.T) {
	m := begin(t)
	for _, other := range []string{"fra", "nyc"} {
		require.NoError(t, m.WAN().Set(t.Context(), "ams", other, wan.Change{Delay: new(250 * time.Millisecond)}))
	}
	eventually(t, "status warns", func() error {
		if out, _, _ := m.drover(t, "ams", "status"); !strings.Contains(out, "Problem: the lease of 6s is too short") {
			return errors.New(out)
		}
		return nil
	})
	out, _, _ := m.drover(t, "ams", "doctor")
	require.Regexp(t, `warn lease: .*\n  set lease to \d+s or more`, out)
}
