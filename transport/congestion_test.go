package transport

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAPathIsCrowdedWhileAQueueStandsOnIt(t *testing.T) {
	const least, step = 50 * time.Millisecond, 10 * time.Millisecond
	for name, c := range map[string]struct {
		queue     func(at time.Duration) time.Duration
		congested time.Duration // out of one minute
	}{
		"it is empty":            {func(time.Duration) time.Duration { return time.Millisecond }, 0},
		"it has jitter":          {func(at time.Duration) time.Duration { return at * 7 % (90 * time.Millisecond) }, 0},
		"others fill it":         {func(time.Duration) time.Duration { return least }, time.Minute - trial},
		"they fill and empty it": {func(at time.Duration) time.Duration { return least - at%(10*time.Second)/200 }, time.Minute - trial},
		"they leave":             {func(at time.Duration) time.Duration { return least * max(0, 1-at/(10*time.Second)) }, 10*time.Second + congestedFor - trial},
	} {
		path := congestionCheck{least: least}
		var congested time.Duration
		for at := time.Duration(0); at < time.Minute; at += step {
			if path.congested(least+c.queue(at), trial, time.Unix(0, 0).Add(at)) {
				congested += step
			}
		}
		require.InDelta(t, c.congested, congested, float64(2*step), name)
	}
}
