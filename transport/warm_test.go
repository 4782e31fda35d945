package transport_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/drover-mesh/drover/transport"
)

func TestWarmFindsTheSpeedOfThePathOnce(t *testing.T) {
	product := 100e6 / 8 * 0.02 // bandwidth-delay product
	var ams, fra *transport.Transport
	windows := []uint64{}
	for found := false; !found; {
		m := newMesh(t, "ams", "fra")
		ams, fra = m.start(m.config("ams")), m.start(m.config("fra"))
		link := newRelay(t, fra.Addr(), linkSpec{delay: 10 * time.Millisecond, rate: 100e6 / 8, queue: int(product)})
		m.route("fra", link.addr())
		sent, err := ams.Warm(within(t, time.Minute), "fra")
		if err != nil || sent == 0 {
			t.Fatal(sent, err)
		}
		window := transport.CongestionWindow(ams)
		windows = append(windows, window)
		if found = float64(window) >= product/2; !found && len(windows) == 5 { // a busy machine loses datagrams
			t.Fatalf("the windows are %d bytes for a path of %.0f", windows, product)
		}
	}
	if sent, err := ams.Warm(within(t, time.Minute), "fra"); err != nil || sent != 0 {
		t.Errorf("again: %d bytes, %v", sent, err)
	}
	kept, other := pair(t, ams, fra, transport.Bulk)
	before := transport.Sessions(ams)
	transport.ShrinkWindow(ams)
	if again, err := ams.Warm(within(t, time.Minute), "fra"); err != nil || again == 0 {
		t.Errorf("after losses: %d bytes, %v", again, err)
	}
	if now := transport.Sessions(ams); now != before+1 {
		t.Errorf("%d connections after %d", now, before)
	}
	_, err := kept.Write([]byte("x"))
	try(t, err)
	if _, err := other.Read(make([]byte, 1)); err != nil {
		t.Errorf("a stream on the replaced connection: %v", err)
	}
	_, err = kept.Write([]byte("the end"))
	try(t, err)
	try(t, kept.Close())
	if rest, err := io.ReadAll(other); err != nil || string(rest) != "the end" {
		t.Errorf("after the last stream of the replaced connection was closed: %q, %v", rest, err)
	}
	transport.AwaitSessions(within(t, time.Minute), ams, before)
	if now := transport.Sessions(ams); now != before {
		t.Errorf("%d connections after the replaced one should have ended, want %d", now, before)
	}
}

func TestWarmCountsWhatItSends(t *testing.T) {
	ams, _ := twoNodes(t)
	sent, err := ams.Warm(within(t, time.Minute), "fra")
	try(t, err)
	if got := ams.Stats("fra").PayloadSent; got != sent {
		t.Errorf("%d bytes are counted, %d were sent", got, sent)
	}
}

func TestWarmEndsOnAFastPathAndWithItsContext(t *testing.T) {
	ams, fra := twoNodes(t)
	if sent, err := ams.Warm(within(t, time.Minute), "fra"); err != nil || sent > 32<<20 {
		t.Errorf("loopback: %d bytes, %v", sent, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := fra.Warm(ctx, "ams"); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
}

func TestWarmKeepsToTheBulkRate(t *testing.T) {
	m := newMesh(t, "ams", "fra")
	config := m.config("ams")
	config.BulkRate = 1 << 20
	ams := m.start(config)
	m.start(m.config("fra"))
	start := time.Now()
	sent, err := ams.Warm(within(t, time.Minute), "fra")
	if most := 64<<10 + int64(float64(config.BulkRate)*time.Since(start).Seconds()); err != nil || sent > most {
		t.Errorf("%d bytes where %d were allowed, %v", sent, most, err)
	}
}

// The links are slow enough for a busy machine to saturate them.
func TestWarmTellsTheRateOfThePath(t *testing.T) {
	for _, link := range []linkSpec{
		{delay: 12500 * time.Microsecond, rate: 80e6 / 8, queue: 80e6 / 8 / 40},
		{delay: 25 * time.Millisecond, rate: 40e6 / 8, queue: 40e6 / 8 / 20},
		{delay: 5 * time.Millisecond, rate: 10e6 / 8, queue: 10e6 / 8 / 50},
	} {
		rates := []float64{}
		for about := false; !about; {
			m := newMesh(t, "ams", "fra")
			ams, fra := m.start(m.config("ams")), m.start(m.config("fra"))
			m.route("fra", newRelay(t, fra.Addr(), link).addr())
			if got := ams.Rate("fra"); got != 0 {
				t.Errorf("nobody has measured it, and it is %.0f B/s", got)
			}
			if _, err := ams.Warm(within(t, 30*time.Second), "fra"); err != nil {
				t.Fatal(err)
			}
			got := ams.Rate("fra") / link.rate
			rates = append(rates, got)
			if about = got > 0.3 && got < 3; !about && len(rates) == 5 {
				t.Fatalf("a path of %.0f B/s is taken for %.2f of that", link.rate, rates)
			}
		}
		t.Logf("%.0f B/s: %.2f of it", link.rate, rates)
	}
}

func TestDialBackTakesTheConnectionThatThePeerHasWarmed(t *testing.T) {
	ams, fra := twoNodes(t)
	echo(t, ams, transport.Bulk)
	ask := func() {
		t.Helper()
		conn, err := fra.DialBack(within(t, time.Minute), "ams", transport.Bulk)
		try(t, err)
		defer conn.Close()
		_, err = conn.Write([]byte("x"))
		try(t, err)
		if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil {
			t.Error(err)
		}
	}
	_, err := ams.Warm(within(t, time.Minute), "fra")
	try(t, err)
	before := transport.Sessions(fra)
	ask()
	if now := transport.Sessions(fra); now != before {
		t.Errorf("%d connections, and %d after a stream back", before, now)
	}
	transport.Distrust(fra, "ams") // no recent packets, so it may be dead
	ask()
	if now := transport.Sessions(fra); now != before+1 {
		t.Errorf("%d connections, and %d after a dial", before, now)
	}
}
