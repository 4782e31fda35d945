package units

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "250ms": 250 * time.Millisecond, "1h 30m": 90 * time.Minute, "1.5d": 36 * time.Hour, "1d2h": 26 * time.Hour,
		" 5 seconds ": 5 * time.Second, "2min": 2 * time.Minute,
	} {
		got, err := ParseDuration(text)
		require.NoError(t, err, text)
		assert.Equal(t, want, got, text)
	}
	for _, text := range []string{"", "5", "-1s", "1M", "1 month", "1,5s", "1d5", "200000d", "100000d 100000d"} {
		_, err := ParseDuration(text)
		assert.ErrorContains(t, err, "want a duration", text)
	}
}

func FuzzParseDuration(f *testing.F) {
	f.Add("106751d 23 hours")
	f.Fuzz(func(t *testing.T, text string) {
		if d, err := ParseDuration(text); err == nil {
			again, err := ParseDuration(d.String())
			require.NoError(t, err)
			require.Equal(t, d, again)
		}
	})
}
