//go:build root

package host

import (
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/drover-mesh/drover/internal/traceid"
	"github.com/drover-mesh/drover/test/lab"
)

const (
	collectorAddress = "127.0.0.1:4318" // in each site
	collectorKey     = "the-collectors-secret"
)

// collector receives OTLP over HTTP.
type collector struct {
	t     *testing.T
	hangs atomic.Bool
	hung  atomic.Int32 // requests

	mu    sync.Mutex
	spans map[string]nodeSpan // by ID
}

type nodeSpan struct {
	*tracepb.Span
	node string
}

func (c *collector) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	var data tracepb.TracesData
	assert.NoError(c.t, err)
	assert.NoError(c.t, proto.Unmarshal(body, &data))
	assert.Equal(c.t, []string{"/v1/traces", collectorKey}, []string{r.URL.Path, r.Header.Get("Key")})
	if c.hangs.Load() {
		c.hung.Add(1)
		<-r.Context().Done()
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, resource := range data.GetResourceSpans() {
		node := ""
		for _, a := range resource.GetResource().GetAttributes() {
			if a.GetKey() == "service.instance.id" {
				node = a.GetValue().GetStringValue()
			}
		}
		for _, scope := range resource.GetScopeSpans() {
			for _, s := range scope.GetSpans() {
				c.spans[string(s.GetSpanId())] = nodeSpan{s, node}
			}
		}
	}
}

// await waits for both ends of a move, and returns all spans so far, each as "NODE: ROOT/.../NAME". All must be of the move's trace.
func (c *collector) await(move string) (all []string) {
	eventually(c.t, "the spans of both nodes", func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		all = nil
		for _, s := range c.spans {
			require.Equal(c.t, traceid.Hex(move), hex.EncodeToString(s.GetTraceId()))
			require.Empty(c.t, s.GetStatus().GetMessage(), s.GetName())
			path := s.GetName()
			for p := s; len(p.GetParentSpanId()) > 0; {
				p = c.spans[string(p.GetParentSpanId())]
				path = p.GetName() + "/" + path
			}
			all = append(all, s.node+": "+path)
		}
		if !slices.Contains(all, "fra: move/incoming move") {
			return fmt.Errorf("only these have arrived: %q", all)
		}
		return nil
	})
	return all
}

func TestAMoveIsOneTraceAndSurvivesAHangingCollector(t *testing.T) {
	t.Parallel()
	l, err := lab.Up(t.Context(), lab.Options{Name: tracedName, Sites: 2, Executable: executable, AgentEnv: []string{
		"OTEL_EXPORTER_OTLP_ENDPOINT=http://" + collectorAddress, "OTEL_EXPORTER_OTLP_HEADERS=key=" + collectorKey,
		"OTEL_EXPORTER_OTLP_TIMEOUT=3600000", // so that whatever waits for the collector fails this test
	}}, func(string) {})
	require.NoError(t, err)
	m, c := &mesh{Lab: l}, &collector{t: t, spans: map[string]nodeSpan{}}
	server := &http.Server{Handler: c, ReadHeaderTimeout: time.Minute}
	t.Cleanup(func() {
		if t.Failed() {
			m.keepLogs()
		}
		require.NoError(t, server.Close())
		require.NoError(t, m.end())
	})
	m.connect(t)
	for site := range m.clients {
		require.NoError(t, l.InNetwork(site, func() error {
			listener, err := net.Listen("tcp", collectorAddress)
			if err == nil {
				go server.Serve(listener)
			}
			return err
		}))
	}
	require.NoError(t, m.load(t.Context(), "ams", "redis", images["redis"]))
	pod, counter := m.redis(t, "ams", 1<<20)

	report, err := m.migrate(t.Context(), t, "ams", pod.Name, "fra")
	require.NoError(t, err)
	want := []string{"ams: move", "ams: move/precopy/round"}
	for _, step := range report.Steps {
		want = append(want, "ams: move/"+step.Name)
	}
	for _, work := range []string{"prepare", "receive layer", "receive files", "receive memory", "restore", "commit Activate", "resume", "release"} {
		want = append(want, "fra: move/incoming move/"+work)
	}
	require.Subset(t, c.await(report.ID), want)

	for site := range m.clients {
		log, err := os.ReadFile(l.AgentLog(site))
		require.NoError(t, err)
		require.Contains(t, string(log), report.ID, site)
		require.NotContains(t, string(log), collectorKey)
		for line := range strings.Lines(string(log)) {
			if strings.Contains(line, report.ID) {
				require.Contains(t, line, " move="+report.ID)
				require.Contains(t, line, " trace_id="+traceid.Hex(report.ID))
			}
		}
	}
	agent, err := l.Agent(t.Context(), "fra")
	require.NoError(t, err)
	informed, _ := l.Exec(t.Context(), "fra", "sh", "-c", "grep -ls "+collectorKey+" /proc/[0-9]*/environ").Output() // a process may exit meanwhile
	require.Equal(t, fmt.Sprintf("/proc/%d/environ\n", agent.PID), string(informed), "only the agent has the secret")

	c.hangs.Store(true)
	_, err = m.migrate(t.Context(), t, "fra", pod.Name, "ams")
	require.NoError(t, err)
	require.True(t, waitFor(func() bool { return c.hung.Load() == 2 }), "both agents wait for the collector")
	_, err = m.migrate(t.Context(), t, "ams", pod.Name, "fra")
	require.NoError(t, err)
	m.requireUnharmed(t, counter)
	require.NoError(t, l.StopAgent(t.Context(), "ams"))
}
