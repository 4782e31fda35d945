package ui

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestJSONPath(t *testing.T) {
	value := map[string]any{"items": []map[string]any{{"name": "a", "bytes": int64(1) << 40}, {"name": "b"}}}
	var out strings.Builder
	require.NoError(t, Encode(&out, `jsonpath={range .items[*]}{.name}={.bytes}{"\n"}{end}`, value))
	assert.Equal(t, "a=1099511627776\nb=\n", out.String())
	for _, format := range []string{"jsonpath", "jsonpath=", "jsonpath={.a", "jsonpath=" + strings.Repeat("x", maxTemplate+1), "go-template={{.}}"} {
		assert.Error(t, CheckFormat(format), format)
	}
	assert.ErrorContains(t, Encode(io.Discard, "jsonpath={.items[5]}", value), "out of bounds")
}
