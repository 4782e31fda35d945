package probe

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pod"
)

func TestHTTPAndTCPProbes(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/moved":
			http.Redirect(w, r, "/ok", http.StatusFound)
		case r.URL.Path == "/elsewhere":
			http.Redirect(w, r, "http://192.0.2.1/", http.StatusFound)
		case r.URL.Path != "/ok" || r.Host != "shop.example" && r.Header.Get("X-Probe") != "":
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	host, text, err := net.SplitHostPort(server.Listener.Addr().String())
	require.NoError(t, err)
	port, err := strconv.Atoi(text)
	require.NoError(t, err)
	get := func(path string, headers ...pod.Header) error {
		return probeHTTP(t.Context(), new(net.Dialer).DialContext, &pod.HTTPProbe{Scheme: "http", Port: port, Path: path, Headers: headers}, host, io.Discard)
	}
	require.NoError(t, get("/ok"))
	require.NoError(t, get("/ok", pod.Header{Name: "host", Value: "shop.example"}, pod.Header{Name: "X-Probe", Value: "1"}))
	require.Error(t, get("/ok", pod.Header{Name: "X-Probe", Value: "1"}))
	require.NoError(t, get("/moved"))
	require.NoError(t, get("/elsewhere"), "a redirect to another host counts as success")
	require.ErrorContains(t, get("/no"), "503")
	require.NoError(t, probeTCP(t.Context(), new(net.Dialer).DialContext, &pod.TCPProbe{Port: port}, host))
	server.Close()
	require.Error(t, get("/ok"))
	require.Error(t, probeTCP(t.Context(), new(net.Dialer).DialContext, &pod.TCPProbe{Port: port}, host))
}

// A probe passes or fails after as many consecutive results as its manifest says.
func TestThresholds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pod.Probe{Delay: 5 * time.Second, Period: 2 * time.Second, Timeout: time.Second, Success: 2, Failure: 3}
		results := "++--+---+-"
		var reports []string
		began := time.Now()
		ctx, cancel := context.WithCancel(t.Context())
		a := worker{probe: func(context.Context, *pod.Probe) error {
			require.Equal(t, 5*time.Second+time.Duration(10-len(results))*2*time.Second, time.Since(began))
			passed := results[0] == '+'
			if results = results[1:]; results == "" {
				defer cancel()
			}
			if passed {
				return nil
			}
			return errors.New("bad")
		}}
		a.watch(ctx, p, func(passed bool, _ error) bool {
			reports = append(reports, map[bool]string{true: "passes", false: "fails"}[passed]+" after "+strconv.Itoa(10-len(results)))
			return true
		})
		require.Equal(t, []string{"passes after 2", "fails after 8"}, reports)
	})
}

// A starting agent finds all containers at once. It spreads their probes over the period.
func TestProbesOfExistingContainersAreStaggered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pod.Probe{Delay: 5 * time.Second, Period: 10 * time.Second, Success: 1, Failure: 3}
		began, first := time.Now(), make(chan time.Duration)
		for range 50 {
			a := worker{preexisting: true, probe: func(context.Context, *pod.Probe) error { first <- time.Since(began); return nil }}
			go a.watch(t.Context(), p, func(bool, error) bool { return false })
		}
		moments := map[time.Duration]bool{}
		for range 50 {
			at := <-first
			require.GreaterOrEqual(t, at, p.Delay)
			require.Less(t, at, p.Delay+p.Period)
			moments[at] = true
		}
		require.Greater(t, len(moments), 25)
	})
}

func TestConcurrentExecProbesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter, execProbe := newExecLimiter(2), &pod.Probe{Exec: []string{"true"}}
		var inFlight [3]sync.RWMutex
		acquire := func(i int, p *pod.Probe) (release func()) {
			release, err := limiter.acquire(t.Context(), &inFlight[i], p)
			require.NoError(t, err)
			return release
		}
		first, second := acquire(0, execProbe), acquire(1, execProbe)
		acquire(2, &pod.Probe{TCP: &pod.TCPProbe{}})() // needs no slot

		third := make(chan func())
		go func() { third <- acquire(2, execProbe) }()
		synctest.Wait()
		require.Empty(t, third)
		require.True(t, inFlight[2].TryLock(), "a probe that waits for a slot must not block a checkpoint")
		first()
		acquire(0, execProbe)() // a probe that waits for a checkpoint gives up its slot
		inFlight[2].Unlock()
		(<-third)()

		began := time.Now()
		acquire(0, execProbe) // never released
		acquire(2, execProbe)()
		require.Equal(t, slotTimeout, time.Since(began), "a hung probe holds its slot for only slotTimeout")
		second()
	})
}
