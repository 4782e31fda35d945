package send

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// metered is a connection with a buffer, and a meter on it.
type metered struct {
	meter
	link float64 // bytes a second
	now  time.Time
	dry  time.Time // when the link will have sent everything
}

// round writes frames that each take the given time to produce.
func (c *metered) round(frames int, each time.Duration) {
	const frame, buffered = 256 << 10, 2 << 20
	takes := func(n float64) time.Duration { return time.Duration(n / c.link * float64(time.Second)) }
	for range frames {
		begun := c.now.Add(each)
		c.dry = begun.Add(max(c.dry.Sub(begun), 0) + takes(frame))
		c.now = begun.Add(max(c.dry.Sub(begun)-takes(buffered), 100*time.Microsecond))
		c.wrote(frame, c.underWay(), begun, c.now)
	}
}

func (c *metered) underWay() int { return int(c.link * max(c.dry.Sub(c.now), 0).Seconds()) }

func TestMeterTellsWhatTheLinkCarries(t *testing.T) {
	for name, then := range map[string]func(*metered){
		"a pod that writes little, and then much": func(c *metered) { c.round(200, 200*time.Millisecond); c.round(25, 0) },
		"short rounds": func(c *metered) {
			for range 100 {
				c.now = c.dry
				c.round(3, 0)
			}
		},
		"a cut": func(c *metered) {
			c.round(5, 0)
			begun := c.now
			c.now = c.now.Add(3 * time.Second)
			c.wrote(256<<10, c.untaken, begun, c.now)
		},
		"a link that has become slow": func(c *metered) { c.now, c.link = c.dry, c.link/100; c.round(20, 0) },
		"short rounds on a link that has become slower": func(c *metered) {
			for c.now, c.link = c.dry, c.link/2; c.now.Sub(time.Time{}) < 10*time.Second; c.now = c.now.Add(20 * time.Millisecond) {
				c.round(6, 0)
			}
		},
	} {
		c := &metered{link: 150e6 / 8}
		c.round(100, 0)
		then(c)
		require.InEpsilon(t, c.link, c.rate(), 0.1, name)
	}
}

func TestMeterTellsAtLeastWhatHasCrossed(t *testing.T) {
	c := &metered{link: 1e9}
	c.round(10, time.Second) // mostly zeros
	c.round(60, 10*time.Millisecond)
	require.InEpsilon(t, 100*256<<10, c.rate(), 0.2)
}

// The link delivers steadily, but a frame with a loss takes one or two more round trips, and acknowledgements are in order.
func TestMeterIsSteadyOnALongLossyLink(t *testing.T) {
	const frame, each = 256 << 10, 10 * time.Millisecond
	for _, rtt := range []time.Duration{50 * time.Millisecond, 150 * time.Millisecond, 600 * time.Millisecond} {
		var m meter
		var acks []time.Time
		random, start := rand.New(rand.NewPCG(1, 2)), time.Unix(1, 0)
		for now := start; now.Sub(start) < time.Minute; now = now.Add(each) {
			delay := rtt
			if random.IntN(40) == 0 {
				delay += time.Duration(1+random.IntN(2)) * rtt
			}
			for acks = append(acks, now.Add(delay)); acks[0].Before(now); {
				acks = acks[1:]
			}
			m.wrote(frame, len(acks)*frame, now.Add(-each), now)
			if now.Sub(start) > 15*rtt {
				require.InEpsilon(t, frame/each.Seconds(), m.rate(), 0.2, "round trip %s, after %s", rtt, now.Sub(start))
			}
		}
	}
}
