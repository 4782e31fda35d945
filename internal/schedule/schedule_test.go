package schedule

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func at(t *testing.T, text string) time.Time {
	parsed, err := time.Parse(time.DateTime, text)
	require.NoError(t, err)
	return parsed
}

func TestTheZoneDecides(t *testing.T) {
	for _, c := range []struct{ schedule, zone, after, want string }{
		{"30 2 * * *", "UTC", "2026-03-28 12:00:00", "2026-03-29 02:30:00"},
		{"0 9 * * MON-FRI", "Asia/Kolkata", "2026-03-27 12:00:00", "2026-03-30 03:30:00"},
		{"@daily", "America/New_York", "2026-07-01 12:00:00", "2026-07-02 04:00:00"},
		{"30 2 * * *", "Europe/Amsterdam", "2026-03-28 12:00:00", "2026-03-30 00:30:00"}, // the clock skips that hour
		{"30 2 * * *", "Europe/Amsterdam", "2026-10-25 00:30:00", "2026-10-25 01:30:00"}, // and repeats this one
	} {
		s, err := Parse(c.schedule, &c.zone)
		require.NoError(t, err)
		assert.Equal(t, at(t, c.want), s.Next(at(t, c.after)), c)
	}
}

func TestMistakesAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		"": "empty", "* * * *": "expected exactly 5 fields", "61 * * * *": "above maximum", "TZ=UTC": "use spec.timeZone",
		"@every 59s": "a minute apart", strings.Repeat("1,", maxText): "limit of 1024 bytes",
	} {
		_, err := Parse(text, nil)
		assert.ErrorContains(t, err, want, text)
	}
	for _, zone := range []string{"", "Local", "Mars/Olympus", "../../etc/passwd"} {
		_, err := Parse("@daily", &zone)
		assert.ErrorContains(t, err, "not a known time zone", zone)
	}
}

func TestLatestAgreesWithCounting(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, text := range []string{"*/7 * * * *", "0 3 * * 1", "* 4 1 * *", "@every 90m", "0 0 31 2 *"} {
		s, err := Parse(text, new("Europe/Amsterdam"))
		require.NoError(t, err)
		for range 20 {
			after := at(t, "2026-01-01 00:00:00").Add(time.Duration(random.Int64N(int64(365 * 24 * time.Hour))))
			now := after.Add(time.Duration(random.Int64N(int64(time.Minute << random.IntN(17)))))
			var want time.Time
			for next := s.Next(after); !next.IsZero() && !next.After(now); next = s.Next(next) {
				want = next
			}
			require.Equal(t, want, s.Latest(after, now), "%s from %s to %s", text, after, now)
			if next := s.Upcoming(after, now); !next.IsZero() {
				require.True(t, next.After(now))
			}
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("*/5 1-3,7 ? JAN mon", "Europe/Amsterdam")
	f.Add("@every 1h", "UTC")
	f.Fuzz(func(t *testing.T, text, zone string) {
		if s, err := Parse(text, &zone); err == nil {
			now := time.Unix(1_800_000_000, 0)
			require.False(t, s.Latest(now.Add(-48*time.Hour), now).After(now))
		}
	})
}
