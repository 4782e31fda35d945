package transport_test

import (
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/drover-mesh/drover/transport"
)

// flood writes to a stream until it is closed, and counts what arrives.
func flood(t *testing.T, from, to *transport.Transport, arrived *atomic.Int64) (stop func()) {
	t.Helper()
	a, b := pair(t, from, to, transport.Bulk)
	var wg sync.WaitGroup
	wg.Go(func() {
		chunk := make([]byte, 64<<10)
		for {
			if _, err := a.Write(chunk); err != nil {
				return
			}
		}
	})
	wg.Go(func() {
		chunk := make([]byte, 64<<10)
		for {
			n, err := b.Read(chunk)
			arrived.Add(int64(n))
			if err != nil {
				return
			}
		}
	})
	return func() {
		a.Reset(transport.FirstUserCode)
		b.Reset(transport.FirstUserCode)
		wg.Wait()
	}
}

// Moves share the bulk rate, whether they go to one node or to several.
func TestMovesShareTheBulkRateFairly(t *testing.T) {
	const rate, want = 4 << 20, 6 << 20
	m := newMesh(t, "ams", "fra", "nyc")
	config := m.config("ams")
	config.BulkRate = rate
	ams, fra, nyc := m.start(config), m.start(m.config("fra")), m.start(m.config("nyc"))
	var arrived [4]atomic.Int64
	begun := time.Now()
	for i, to := range []*transport.Transport{fra, fra, nyc, nyc} {
		defer flood(t, ams, to, &arrived[i])()
	}
	total := int64(0)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for total < want {
		<-tick.C
		if total = 0; time.Since(begun) > 2*time.Minute {
			t.Fatal("it takes far too long")
		}
		for i := range arrived {
			total += arrived[i].Load()
		}
	}
	if took := time.Since(begun).Seconds(); float64(total)/took > rate*1.2 {
		t.Errorf("%d bytes in %.1f s, with %d a second allowed", total, took, rate)
	}
	for i := range arrived {
		if share := float64(arrived[i].Load()) / float64(total); share < 0.05 || share > 0.6 { // others take any unused share
			t.Errorf("stream %d of 4 has %.2f of the rate", i, share)
		}
	}
}

// Consensus traffic doesn't wait behind the pages of a move if the bulk rate is below the link's rate.
func TestControlDoesNotWaitForBulk(t *testing.T) {
	const delay = 20 * time.Millisecond
	m := newMesh(t, "ams", "fra")
	config := m.config("ams")
	config.BulkRate = 1 << 20
	ams, fra := m.start(config), m.start(m.config("fra"))
	link := newRelay(t, fra.Addr(), linkSpec{delay: delay, rate: 2 << 20, queue: 1 << 20})
	m.route("fra", link.addr())
	a, b := pair(t, ams, fra, transport.Raft)
	defer a.Close()
	defer b.Close()
	go func() { _, _ = io.Copy(b, b) }()
	var arrived atomic.Int64
	for range 60 {
		defer flood(t, ams, fra, &arrived)()
	}
	var took []time.Duration
	entry := make([]byte, 512)
	for arrived.Load() < 1<<20 || len(took) < 10 {
		begun := time.Now()
		if _, err := a.Write(entry); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(a, entry); err != nil {
			t.Fatal(err)
		}
		took = append(took, time.Since(begun))
	}
	slices.Sort(took)
	if median := took[len(took)/2]; median < 2*delay || median > 2*delay+300*time.Millisecond { // queueing would take twice that
		t.Errorf("%d exchanges over a link of %v one way took %v, at most %v", len(took), delay, median, took[len(took)-1])
	}
}
