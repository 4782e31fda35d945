package conntrack

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestATableWithoutNetlinkIsUnsupported(t *testing.T) {
	_, err := Table{}.Of(netip.MustParseAddr("10.88.0.2"))
	require.ErrorIs(t, err, ErrUnsupported)
	require.NoError(t, Table{}.Close())
}
