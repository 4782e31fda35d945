package gossip

import (
	"fmt"
	"math"
	"net/netip"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/coordinate"
	"github.com/stretchr/testify/require"
)

func TestANodeLearnsTheRoundTripBetweenTwoOthers(t *testing.T) {
	a := start(t, "a", "127.0.0.1:0", 1, nil)
	start(t, "b", "127.0.0.1:0", 1, []netip.AddrPort{a.Bind()})
	start(t, "old", "127.0.0.1:0", 1, []netip.AddrPort{a.Bind()}, func(c *Config) {
		tune := c.tune
		c.tune = func(c *memberlist.Config) { tune(c); c.Ping = nil }
	})
	require.Eventually(t, func() bool { return a.Distances().Measured("b", "old") > 0 && a.RTT("old") > 0 }, time.Minute, 10*time.Millisecond)
	require.Zero(t, a.Distances().Measured("old", "b"))
	require.Zero(t, a.Distances().Estimated("old", "b"))
}

// onALine lets n nodes, each 2 ms from the next, probe each other for some rounds. It returns what the first one knows.
func onALine(t *testing.T, n, rounds int) Distances {
	t.Helper()
	members, nodes := map[string]Member{}, make([]*pings, n)
	for i := range nodes {
		vivaldi, err := coordinate.NewClient(coordinateConfig())
		require.NoError(t, err)
		members[fmt.Sprint(i)] = Member{State: Alive}
		nodes[i] = &pings{config: Config{Node: fmt.Sprint(i)}, members: members, vivaldi: vivaldi, acks: map[string]ack{}, rtts: map[string][]time.Duration{}}
	}
	for turn := range rounds * (n - 1) {
		for i, from := range nodes {
			j := (i + 1 + turn%(n-1)) % n
			from.NotifyPingComplete(&memberlist.Node{Name: fmt.Sprint(j)}, (time.Duration(i-j) * 2 * time.Millisecond).Abs(), nodes[j].AckPayload())
		}
	}
	return (*Mesh)(nodes[0]).Distances()
}

func TestAcksCoverEveryPair(t *testing.T) {
	const n = 2*maxAckRTTs + 1
	d := onALine(t, n, 2)
	for i := range n {
		for j := range i {
			a, b := fmt.Sprint(i), fmt.Sprint(j)
			require.Equal(t, time.Duration(i-j)*2*time.Millisecond, max(d.Measured(a, b), d.Measured(b, a)))
		}
	}
}

func TestOnlyConvergedCoordinatesGiveAnEstimate(t *testing.T) {
	require.Zero(t, onALine(t, 3, 1).Estimated("1", "2"))
	require.InEpsilon(t, 0.012, onALine(t, 8, 100).Estimated("1", "7").Seconds(), 0.25)
}

func TestAcksCarryTheClock(t *testing.T) {
	vivaldi, err := coordinate.NewClient(coordinateConfig())
	require.NoError(t, err)
	p := &pings{members: map[string]Member{}, vivaldi: vivaldi, acks: map[string]ack{}, rtts: map[string][]time.Duration{}}
	for node, payload := range map[string][]byte{
		"right":  p.AckPayload(),
		"behind": ack{coordinate: vivaldi.GetCoordinate(), clock: uint32(time.Now().Add(-3 * time.Hour).Unix())}.encode(),
		"older":  ack{coordinate: vivaldi.GetCoordinate()}.encode(),
	} {
		p.members[node] = Member{State: Alive}
		p.NotifyPingComplete(&memberlist.Node{Name: node}, time.Millisecond, payload)
	}
	offsets := (*Mesh)(p).ClockOffsets()
	for node, offset := range offsets {
		offsets[node] = offset.Round(time.Hour)
	}
	require.Equal(t, map[string]time.Duration{"right": 0, "behind": 3 * time.Hour}, offsets)
}

func FuzzDecodeAck(f *testing.F) {
	for _, height := range []float64{0.001, -1, 1e30, math.NaN()} {
		c := coordinate.NewCoordinate(coordinateConfig())
		c.Height = height
		f.Add(ack{coordinate: c, rtts: map[uint32]time.Duration{1: time.Millisecond, 2: time.Hour}, clock: 1}.encode())
	}
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		a, ok := decodeAck(b)
		if !ok {
			return
		}
		require.True(t, a.coordinate.IsValid())
		distance := a.coordinate.DistanceTo(coordinate.NewCoordinate(coordinateConfig()))
		require.True(t, distance >= 0 && distance < time.Minute, distance)
		again, _ := decodeAck(a.encode())
		require.Equal(t, a, again)
	})
}

func TestAcksLeaveOutRoundTripsThatAreKnown(t *testing.T) {
	require.Equal(t, 4*time.Millisecond, onALine(t, 5, 20).Measured("1", "3"), "they are remembered")

	vivaldi, err := coordinate.NewClient(coordinateConfig())
	require.NoError(t, err)
	p := &pings{members: map[string]Member{"a": {State: Alive}}, vivaldi: vivaldi}
	carried := func(rtt time.Duration) (times int) {
		p.rtts = map[string][]time.Duration{"a": {rtt}}
		for range 10 {
			a, _ := decodeAck(p.AckPayload())
			times += len(a.rtts)
		}
		return times
	}
	require.Equal(t, announceRounds, carried(50*time.Millisecond))
	require.Zero(t, carried(52*time.Millisecond))
	require.Equal(t, announceRounds, carried(70*time.Millisecond))
}

func TestAcksOfAJitteryMeshDoNotGrowWithIt(t *testing.T) {
	vivaldi, err := coordinate.NewClient(coordinateConfig())
	require.NoError(t, err)
	for _, nodes := range []int{6, 12, 100} {
		p, carried := &pings{members: map[string]Member{}, rtts: map[string][]time.Duration{}, vivaldi: vivaldi}, 0
		for ack := range 3100 {
			for i := range nodes {
				p.members[fmt.Sprint(i)], p.rtts[fmt.Sprint(i)] = Member{State: Alive}, []time.Duration{time.Second << (ack % 3)}
			}
			a, _ := decodeAck(p.AckPayload())
			carried += len(a.rtts)
		}
		require.InDelta(t, rttsPerAck, carried/3100, 1, nodes)
	}
}

func TestEveryMemberEndsUpWithTheCurrentRoundTrips(t *testing.T) {
	const nodes, usual = 20, 100 * time.Millisecond
	vivaldi, err := coordinate.NewClient(coordinateConfig())
	require.NoError(t, err)
	for name, rttInRound := range map[string]func(int) time.Duration{
		"slow drift": func(round int) time.Duration { return usual + time.Duration(min(round, 100))*time.Millisecond },
		"a spike at the end of an announcement": func(round int) time.Duration {
			if round == announceRounds-1 {
				return 5 * usual
			}
			return usual
		},
	} {
		p := &pings{members: map[string]Member{}, rtts: map[string][]time.Duration{}, vivaldi: vivaldi}
		var heard [nodes]time.Duration
		for round := range 150 {
			for i := range nodes {
				p.members[fmt.Sprint(i)], p.rtts[fmt.Sprint(i)] = Member{State: Alive}, []time.Duration{rttInRound(round)}
			}
			for i := range nodes {
				if a, _ := decodeAck(p.AckPayload()); len(a.rtts) > 0 {
					heard[i] = a.rtts[nameHash("0")]
				}
			}
		}
		for _, rtt := range heard {
			require.InEpsilon(t, rttInRound(150), rtt, 0.1, name)
		}
	}
}
