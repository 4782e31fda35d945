package check

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/drill/scenario"
	"github.com/drover-mesh/drover/internal/task"
)

// service answers each line with +PONG, on connections in memory.
type service struct {
	down, frozen atomic.Bool
	dials        atomic.Int32
	latest       atomic.Pointer[net.Conn]
}

func (m *mesh) serve() *service {
	s := &service{}
	m.Dial = func(context.Context, string, string) (net.Conn, error) {
		s.dials.Add(1)
		if s.down.Load() {
			return nil, errors.New("refused")
		}
		client, server := net.Pipe()
		s.latest.Store(&server)
		go func() {
			for lines := bufio.NewScanner(server); lines.Scan(); {
				_, _ = io.WriteString(server, "+PO")
				for s.frozen.Load() {
					if !task.Sleep(m.t.Context(), 10*ms) {
						return
					}
				}
				_, _ = io.WriteString(server, "NG\r\n")
			}
		}()
		return client, nil
	}
	return s
}

func (s *service) hangUp() { _ = (*s.latest.Load()).Close() }

// outage sets a flag for a while. It begins between two attempts.
func (m *mesh) outage(flag *atomic.Bool, length time.Duration) {
	m.after(1050*ms, func() { flag.Store(true) })
	m.after(length, func() { flag.Store(false) })
}

func TestProbeBounds(t *testing.T) {
	for name, c := range map[string]struct {
		spec   scenario.Probe
		passed bool
		detail string
	}{
		"none":                     {scenario.Probe{}, true, "longest pause 2.0 s"},
		"kept":                     {scenario.Probe{MaxPause: 2100 * ms, MaxFailures: new(20)}, true, "20 of"},
		"pause":                    {scenario.Probe{MaxPause: 1900 * ms}, false, "the longest pause was 2.0 s, but maxPause is 1.9s"},
		"failures":                 {scenario.Probe{MaxFailures: new(19)}, false, "but maxFailures is 19: refused"},
		"the interval is no pause": {scenario.Probe{Every: time.Hour, MaxPause: ms}, true, "0 of 2"},
	} {
		simulate(t, name, func(t *testing.T, m *mesh) {
			s := m.serve()
			c.spec.TCP = &scenario.TCP{Port: 80}
			m.start(Probe(m.Target, c.spec))
			m.outage(&s.down, 2*time.Second)
			assert.Equal(t, !c.passed, len(m.alarms) == 1, "a stop condition hears of it during the outage")
			m.finish(c.passed, c.detail)
		})
	}
}

func TestProbeLifetime(t *testing.T) {
	spec := scenario.Probe{Name: "port", TCP: &scenario.TCP{Port: 80}}
	simulate(t, "it must pass first", func(t *testing.T, m *mesh) {
		healthy := m.serve()
		earlier := Probe(m.Target, spec)
		m.serve().down.Store(true)
		_, err := Start(t.Context(), []Check{earlier, Probe(m.Target, spec)}, nil)
		require.EqualError(t, err, "check port fails before any fault: refused")
		dials := healthy.dials.Load()
		m.after(time.Second)
		assert.Equal(t, dials, healthy.dials.Load(), "the earlier probe has stopped")
	})
	simulate(t, "it must pass last, and leaves time for later checks", func(t *testing.T, m *mesh) {
		m.serve()
		later, s := Probe(m.Target, spec), m.serve()
		m.start(Probe(m.Target, spec), later)
		m.after(1050*ms, func() { s.down.Store(true) })
		results := m.group.Finish(t.Context(), time.Minute)
		assert.False(t, results[0].Passed)
		assert.Equal(t, "did not pass after healing: refused", results[0].Detail)
		assert.True(t, results[1].Passed)
	})
	simulate(t, "a long drill keeps the worst samples", func(t *testing.T, m *mesh) {
		s := m.serve()
		m.start(Probe(m.Target, spec))
		m.outage(&s.down, 100*ms)
		m.after(20 * time.Minute)
		samples := m.finish(true, "1 of 120").Probe.Samples
		assert.LessOrEqual(t, len(samples), maxSamples)
		assert.True(t, slices.ContainsFunc(samples, func(s report.Sample) bool { return s.Failed }))
	})
}

func TestConnectionProbe(t *testing.T) {
	ping := &scenario.Connection{Port: 6379, Send: "PING\r\n", Expect: "+PONG"}
	simulate(t, "it outlasts timeouts in the middle of an answer", func(t *testing.T, m *mesh) {
		s := m.serve()
		m.start(Probe(m.Target, scenario.Probe{Connection: ping}))
		m.outage(&s.frozen, 12*time.Second)
		assert.InDelta(t, 11950, m.finish(true, "2 of").Probe.LongestPauseMS, 20)
		assert.EqualValues(t, 1, s.dials.Load())
	})
	simulate(t, "the answer never comes", func(t *testing.T, m *mesh) {
		s := m.serve()
		m.start(Probe(m.Target, scenario.Probe{Connection: ping, MaxPause: time.Second}))
		s.frozen.Store(true)
		m.after(2 * time.Second)
		assert.Len(t, m.alarms, 1)
		m.finish(false, `timed out after 5.0 s: expected "+PONG", received "+PO"`)
	})
	for name, c := range map[string]struct{ allowed, reported bool }{
		"it breaks": {}, "a loss is not reported": {true, false}, "a loss is not allowed": {false, true}, "an excused loss": {true, true},
	} {
		for _, spec := range []*scenario.Connection{ping, {Port: 6379}} {
			simulate(t, name, func(_ *testing.T, m *mesh) {
				s := m.serve()
				m.StateLoss = c.allowed
				m.start(Probe(m.Target, scenario.Probe{Connection: spec}))
				m.after(time.Second, s.hangUp)
				if c.reported {
					m.ams.pod.Origin = &api.Origin{Epoch: 2, Lost: "its memory"}
				}
				if c.allowed && c.reported {
					m.finish(true, "reconnected")
				} else {
					m.finish(false, "the connection broke")
				}
			})
		}
	}
}

func TestExecProbe(t *testing.T) {
	spec := scenario.Probe{Exec: &scenario.Exec{Container: "app", Command: []string{"verify"}}, MaxFailures: new(0), MaxPause: time.Second}
	simulate(t, "the command fails", func(t *testing.T, m *mesh) {
		var code atomic.Int32
		m.ams.exec = func(api.Exec) (int, error) { return 0, errDown }
		m.fra.exec = func(e api.Exec) (int, error) {
			_, err := io.WriteString(e.Stderr, e.Pod+" "+e.Container+" "+e.Command[0]+strings.Repeat("!", 5000))
			return int(code.Load()), err
		}
		m.start(Probe(m.Target, spec))
		code.Store(3)
		assert.Less(t, len(m.finish(false, `exited with 3: "web app verify!`).Detail), 2*maxQuoted)
	})
	simulate(t, "no command runs during a move", func(t *testing.T, m *mesh) {
		var moving atomic.Bool
		m.ams.exec = func(api.Exec) (int, error) {
			m.after(500 * ms)
			assert.False(t, moving.Load())
			return 0, nil
		}
		m.start(Probe(m.Target, spec))
		m.after(time.Second)
		resume := m.group.SuspendExec()
		m.outage(&moving, time.Minute)
		resume()
		m.finish(true, "longest pause 500 ms")
	})
}

func TestProbesOnRealSockets(t *testing.T) {
	routes := http.NewServeMux()
	routes.HandleFunc("/{$}", func(http.ResponseWriter, *http.Request) {})
	routes.Handle("/moved", http.RedirectHandler("/missing", http.StatusFound))
	routes.HandleFunc("/cut", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "9") })
	routes.HandleFunc("/big", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 2*maxAnswer)) })
	server := httptest.NewServer(routes)
	defer server.Close()
	port := int(netip.MustParseAddrPort(server.Listener.Addr().String()).Port())
	m := newMesh(t)
	m.Dial = new(net.Dialer).DialContext
	get := func(path string, status int) error {
		return tryHTTP(t.Context(), m.Target, scenario.HTTP{Port: port, Path: path, Status: status})
	}
	require.NoError(t, errors.Join(get("", 0), get("/?a=b", 200), get("/moved", 0), get("/missing", 404), get("/big", 0)))
	require.ErrorContains(t, get("/missing", 0), "status 404")
	require.ErrorContains(t, get("/moved", 200), "status 302, not 200")
	require.ErrorIs(t, get("/cut", 0), io.ErrUnexpectedEOF)

	flooded := connection{target: m.Target, spec: scenario.Connection{Port: port, Send: "GET /big HTTP/1.0\r\n\r\n", Expect: "never"}}
	require.ErrorContains(t, flooded.try(t.Context()), `bytes arrived without "never"`)

	m.start(Probe(m.Target, scenario.Probe{HTTP: &scenario.HTTP{Port: port}}))
	m.finish(true, "attempts")
	m.start(Probe(m.Target, scenario.Probe{Connection: &scenario.Connection{Port: port, Send: "GET / HTTP/1.1\r\nHost: web\r\n\r\n", Expect: "200 OK"}}))
	server.CloseClientConnections()
	m.finish(false, "the connection broke")
}

func FuzzReadSamples(f *testing.F) {
	f.Add(`{"data":{"resultType":"vector","result":[{"metric":{"a":"b"},"value":[1,"2"]},null]}}`)
	f.Add(`{"data":{"resultType":"scalar","result":[1,"NaN"]}}`)
	f.Add(`{"error":"parse error"}`)
	f.Fuzz(func(t *testing.T, answer string) {
		if samples, err := readSamples(strings.NewReader(answer)); err == nil {
			require.Less(t, len(samples), len(answer))
		}
	})
}
