package send

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// slow takes 10 ms per write, plus a minute if the data begins with 1.
type slow struct{}

func (slow) Write(b []byte) (int, error) {
	time.Sleep(10 * time.Millisecond)
	if b[0] == 1 {
		time.Sleep(time.Minute)
	}
	return len(b), nil
}

func TestTheRateOfTheLinkIsKeptAcrossRounds(t *testing.T) {
	const frame = 100_000
	synctest.Test(t, func(t *testing.T) {
		o := newOutlet(slow{})
		require.Zero(t, o.meter.rate())
		for _, frames := range []int{50, 10, 1} {
			ctx, cancel := context.WithCancelCause(context.Background())
			o.start(ctx, cancel)
			for range frames {
				_, err := o.Write(make([]byte, frame))
				require.NoError(t, err)
			}
			_, err := o.Write([]byte{1}) // meanwhile the link is down
			require.NoError(t, err)
			require.NoError(t, o.stop())
			cancel(nil)
			time.Sleep(time.Minute) // idle time doesn't count against the link
			require.InDelta(t, 100*frame, o.meter.rate(), 1, "after a round of %d frames", frames)
		}
		require.EqualValues(t, 61*frame+3, o.taken.Load())
	})
}
