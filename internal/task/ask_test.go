package task

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAskAllKeepsItsBoundsAndNamesTheSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, delays := time.Now(), map[string]time.Duration{"ams": time.Hour, "fra": time.Hour, "nyc": 2 * time.Second, "sin": time.Second}
		answers := AskAll(t.Context(), []string{"ams", "fra", "nyc", "sin"}, Bounds{Timeout: 3 * time.Second, AtOnce: 2},
			func(ctx context.Context, node string) (string, error) {
				return "from " + node, Pause(ctx, delays[node])
			})
		require.Equal(t, 5*time.Second, time.Since(start), "the last two waited for their turn")
		require.Equal(t, []string{"from nyc", "from sin"}, answers.Values())
		require.Equal(t, []string{"ams", "fra"}, answers.Silent())
		require.EqualError(t, answers[0].Err, "it did not answer within 3s")
		require.Equal(t, context.DeadlineExceeded, answers.FirstErr())
	})
}

func TestAskAllNamesTheCallersShorterTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		answers := TellAll(ctx, []string{"ams"}, Bounds{Timeout: time.Minute}, func(ctx context.Context, _ string) error { return Pause(ctx, time.Hour) })
		require.EqualError(t, answers[0].Err, "it did not answer within 1s")
	})
}
