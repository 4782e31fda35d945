//go:build root

package route

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// hearer notes what it is told.
type hearer struct {
	t testing.TB

	mu    sync.Mutex
	heard string
}

func (h *hearer) listen(conn net.Conn) {
	buf := make([]byte, 64)
	for {
		n, err := conn.Read(buf)
		if err != nil {
			return
		}
		h.mu.Lock()
		h.heard += string(buf[:n])
		h.mu.Unlock()
	}
}

// hears wants that to arrive, and nothing more.
func (h *hearer) hears(all string) {
	h.t.Helper()
	now := func() string {
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.heard
	}
	require.Eventually(h.t, func() bool { return len(now()) >= len(all) }, time.Minute, 5*time.Millisecond, "it heard %q of %q", now(), all)
	pause(30 * time.Millisecond)
	require.Equal(h.t, all, now())
}

// teller is a connection from one place to a hearer at another.
func teller(network string, from, at *place, to netip.Addr) (net.Conn, *hearer) {
	h := &hearer{t: at.t}
	at.inside(func() error {
		if network == "udp" {
			conn, err := net.ListenUDP("udp", &net.UDPAddr{Port: 81})
			if err == nil {
				at.t.Cleanup(func() { _ = conn.Close() })
				go h.listen(conn)
			}
			return err
		}
		l, err := net.Listen("tcp", ":81")
		if err != nil {
			return err
		}
		at.t.Cleanup(func() { _ = l.Close() })
		go func() {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			h.listen(conn)
		}()
		return nil
	})
	return from.dial(network, to, 81), h
}

// What a pod has sent before a copy of it was made leaves when the copy is safe, and not what it has sent since; whatever agent there is.
func TestWhatAPodSendsWaitsForItsCopy(t *testing.T) {
	for _, network := range []string{"udp", "tcp"} {
		for version, to := range map[string]netip.Addr{"": podAddr(6), overIPv6: podAddr6(6)} {
			t.Run(network+version, func(t *testing.T) {
				w := newWorld(t, "ams", "fra")
				ams, fra := w.sites[0], w.sites[1]
				w.set(map[int]string{5: "ams", 6: "fra"})
				pod, uid := ams.pod(5, false), uidOf(5)
				conn, peer := teller(network, pod, fra.pod(6, false), to)
				say := func(word string) {
					_, err := conn.Write([]byte(word))
					require.NoError(t, err)
				}
				turn := func() { require.NoError(t, ams.r.Turn(uid)) }
				say("a")
				peer.hears("a")
				require.NoError(t, ams.r.Withhold(uid))
				say("b")
				require.NoError(t, ams.r.Withhold(uid), "twice")
				require.NoError(t, ams.r.Pass(uid), "there is no copy yet")
				peer.hears("a")
				turn()
				say("c")
				peer.hears("a")
				require.NoError(t, ams.r.Pass(uid))
				peer.hears("ab")

				turn()
				say("d")
				turn() // the copy before this one came to nothing
				say("e")
				require.NoError(t, ams.r.Close())
				ams.open()
				peer.hears("ab")
				require.NoError(t, ams.r.Pass(uid))
				peer.hears("abc")
				turn()
				require.NoError(t, ams.r.Pass(uid))
				peer.hears("abcde")

				say("f")
				require.NoError(t, ams.r.Unwithhold(uid))
				require.NoError(t, ams.r.Unwithhold(uid), "twice")
				say("g")
				peer.hears("abcdefg")
			})
		}
	}
}

func TestWithholdingLosesNothingAndKeepsOrder(t *testing.T) {
	w := newWorld(t, "ams", "fra")
	ams, fra := w.sites[0], w.sites[1]
	w.set(map[int]string{5: "ams", 6: "fra"})
	pod, uid := ams.pod(5, false), uidOf(5)
	f := pod.flow(podAddr(6), fra.pod(6, false), 5000)
	f.more(10)
	require.NoError(t, ams.r.Withhold(uid))
	for range 5 {
		pause(50 * time.Millisecond)
		require.NoError(t, ams.r.Turn(uid))
		pause(50 * time.Millisecond)
		require.NoError(t, ams.r.Pass(uid))
	}
	require.NoError(t, ams.r.Unwithhold(uid))
	f.whole()
}

// A pod that is removed says nothing any more.
func TestWhatWaitsGoesWithItsPod(t *testing.T) {
	w := newWorld(t, "ams", "fra")
	ams, fra := w.sites[0], w.sites[1]
	w.set(map[int]string{5: "ams", 6: "fra"})
	conn, peer := teller("udp", ams.pod(5, false), fra.pod(6, false), podAddr(6))
	require.NoError(t, ams.r.Withhold(uidOf(5)))
	_, err := conn.Write([]byte("a"))
	require.NoError(t, err)
	require.NoError(t, ams.r.RemovePod(context.Background(), uidOf(5)))
	peer.hears("")
}
