package probe

import (
	"context"
	"errors"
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

func TestProbesAskOverTheNetwork(t *testing.T) {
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
		return probeHTTP(t.Context(), new(net.Dialer).DialContext, &pod.HTTPProbe{Scheme: "http", Port: port, Path: path, Headers: headers}, host)
	}
	require.NoError(t, get("/ok"))
	require.NoError(t, get("/ok", pod.Header{Name: "host", Value: "shop.example"}, pod.Header{Name: "X-Probe", Value: "1"}))
	require.Error(t, get("/ok", pod.Header{Name: "X-Probe", Value: "1"}))
	require.NoError(t, get("/moved"))
	require.NoError(t, get("/elsewhere"), "a redirection to another host counts as an answer")
	require.ErrorContains(t, get("/no"), "503")
	require.NoError(t, probeTCP(t.Context(), new(net.Dialer).DialContext, &pod.TCPProbe{Port: port}, host))
	server.Close()
	require.Error(t, get("/ok"))
	require.Error(t, probeTCP(t.Context(), new(net.Dialer).DialContext, &pod.TCPProbe{Port: port}, host))
}

// A probe passes and fails after as many answers in a row as its manifest says.
func TestThresholds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pod.Probe{Delay: 5 * time.Second, Period: 2 * time.Second, Timeout: time.Second, Success: 2, Failure: 3}
		answers := "++--+---+-"
		var told []string
		began := time.Now()
		ctx, cancel := context.WithCancel(t.Context())
		a := worker{put: func(context.Context, *pod.Probe) error {
			require.Equal(t, 5*time.Second+time.Duration(10-len(answers))*2*time.Second, time.Since(began))
			good := answers[0] == '+'
			if answers = answers[1:]; answers == "" {
				defer cancel()
			}
			if good {
				return nil
			}
			return errors.New("bad")
		}}
		a.watch(ctx, p, func(good bool, _ error) bool {
			told = append(told, map[bool]string{true: "passes", false: "fails"}[good]+" after "+strconv.Itoa(10-len(answers)))
			return true
		})
		require.Equal(t, []string{"passes after 2", "fails after 8"}, told)
	})
}

// An agent that begins finds all containers at once. It doesn't ask them at once, nor in step ever after.
func TestFoundContainersAreAskedOneAfterTheOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pod.Probe{Delay: 5 * time.Second, Period: 10 * time.Second, Success: 1, Failure: 3}
		began, first := time.Now(), make(chan time.Duration)
		for range 50 {
			a := worker{found: true, put: func(context.Context, *pod.Probe) error { first <- time.Since(began); return nil }}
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

func TestFewProgramsOfProbesBeginAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, program := newExecLimiter(2), &pod.Probe{Exec: []string{"true"}}
		var asking [3]sync.RWMutex
		open := func(i int, p *pod.Probe) (over func()) {
			over, err := turns.open(t.Context(), &asking[i], p)
			require.NoError(t, err)
			return over
		}
		first, second := open(0, program), open(1, program)
		open(2, &pod.Probe{TCP: &pod.TCPProbe{}})() // takes no turn

		third := make(chan func())
		go func() { third <- open(2, program) }()
		synctest.Wait()
		require.Empty(t, third)
		require.True(t, asking[2].TryLock(), "a checkpoint waits for a program that waits for its turn")
		first()
		open(0, program)() // who waits for the end of a checkpoint leaves its turn to others
		asking[2].Unlock()
		(<-third)()

		began := time.Now()
		open(0, program) // and never ends
		open(2, program)()
		require.Equal(t, maxTurn, time.Since(began), "a program that hangs keeps the others waiting")
		second()
	})
}
