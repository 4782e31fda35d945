package traceid

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// The values are parts of the output of: printf m-ouxdypglk4gc | sha256sum
func TestIDsNeverChange(t *testing.T) {
	require.Equal(t, "4ca9b593b2501585157c06bbee128e76", Hex("m-ouxdypglk4gc"))
	require.Equal(t, "68c6d3f7574b167b", fmt.Sprintf("%x", Span("m-ouxdypglk4gc")))
}

func TestRetriesShareTheTrace(t *testing.T) {
	require.Equal(t, Trace("m-a"), Trace("m-a.2"))
	require.NotEqual(t, Span("m-a"), Span("m-a.2"))
	require.NotEqual(t, Trace("m-a"), Trace("m-b"))
}

func TestOnlyMovesHaveATrace(t *testing.T) {
	require.Empty(t, Hex(""))
	require.Empty(t, Hex("capture-1"))
}
