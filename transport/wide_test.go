package transport_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/drover-mesh/drover/transport"
)

// noise returns data that does not repeat.
func noise(size int) []byte {
	text := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(text)
	return text
}

func TestWideStreamTakesMoreConnectionsAndKeepsItsOrder(t *testing.T) {
	m := newMesh(t, "ams", "fra")
	ams, fra := m.start(m.config("ams")), m.start(m.config("fra"))
	m.route("fra", newRelay(t, fra.Addr(), linkSpec{delay: 5 * time.Millisecond, loss: 97}).addr())
	a, b := pair(t, ams, fra, transport.Wide)
	before := transport.Sessions(ams)
	sent := noise(24 << 20)
	go func() {
		for rest := sent; len(rest) > 0; {
			n := min(1+rand.IntN(200_000), len(rest))
			if _, err := a.Write(rest[:n]); err != nil {
				t.Error(err)
				break
			}
			rest = rest[n:]
		}
		_ = a.Close()
	}()
	got, err := io.ReadAll(b)
	if err != nil || sha256.Sum256(got) != sha256.Sum256(sent) {
		t.Errorf("got %d of %d bytes, %v", len(got), len(sent), err)
	}
	if now := transport.Sessions(ams); now <= before {
		t.Errorf("%d connections, and %d before", now, before)
	}
	if _, err := b.Write([]byte("thanks")); err == nil {
		_ = b.CloseWrite()
	}
	try(t, b.Close())
}

func TestWideStreamAnswers(t *testing.T) {
	ams, fra := twoNodes(t)
	a, b := pair(t, ams, fra, transport.Wide)
	go func() {
		got, err := io.ReadAll(b)
		if err == nil {
			_, err = b.Write(got[:10])
		}
		if err != nil {
			t.Error(err)
		}
		_ = b.Close()
	}()
	_, err := a.Write(bytes.Repeat([]byte("0123456789"), 500_000))
	try(t, err)
	try(t, a.CloseWrite())
	if got, err := io.ReadAll(a); err != nil || string(got) != "0123456789" {
		t.Errorf("%q, %v", got, err)
	}
	try(t, a.Close())
}

func TestWideStreamThatIsAbandonedIsNotTakenForTheWhole(t *testing.T) {
	ams, fra := twoNodes(t)
	for name, abandon := range map[string]func(*transport.Conn){
		"reset": func(c *transport.Conn) { c.Reset(transport.FirstUserCode) },
		"close": func(c *transport.Conn) { _ = c.Close() },
	} {
		a, b := pair(t, ams, fra, transport.Wide)
		failed := make(chan error, 1)
		go func() {
			_, err := a.Write(make([]byte, 200<<20)) // more than all windows
			failed <- err
		}()
		_, err := io.ReadFull(b, make([]byte, 8<<20))
		try(t, err)
		abandon(a)
		if err := <-failed; err == nil {
			t.Errorf("%s: a Write went on", name)
		}
		if n, err := io.Copy(io.Discard, b); err == nil {
			t.Errorf("%s: %d bytes were taken for all", name, n)
		}
		try(t, b.Close())
	}
}

func TestWideStreamEndsWithItsReader(t *testing.T) {
	ams, fra := twoNodes(t)
	a, b := pair(t, ams, fra, transport.Wide)
	go func() {
		_, _ = io.ReadFull(b, make([]byte, 8<<20))
		_ = b.Close()
	}()
	_, err := a.Write(make([]byte, 200<<20))
	var reset *transport.ResetError
	if !errors.As(err, &reset) {
		t.Errorf("writing to who doesn't read any more: %v", err)
	}
	try(t, a.Close())
}

// BenchmarkLoss sends 64 MiB over 500 Mbit/s and 50 ms that lose a packet in 1,000, and reports the Mbit/s that a stream gets.
func BenchmarkLoss(b *testing.B) {
	const size = 64 << 20
	for _, kind := range []transport.Kind{transport.Bulk, transport.Wide} {
		b.Run(kind.String(), func(b *testing.B) {
			for b.Loop() {
				m := newMesh(b, "ams", "fra")
				ams, fra := m.start(m.config("ams")), m.start(m.config("fra"))
				link := linkSpec{delay: 25 * time.Millisecond, rate: 500e6 / 8, queue: 500e6 / 8 / 20, loss: 1000}
				m.route("fra", newRelay(b, fra.Addr(), link).addr())
				took := transfer(b, ams, fra, kind, size)
				b.ReportMetric(8*size/took.Seconds()/1e6, "Mbit/s")
			}
		})
	}
}
