//go:build root

package host

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/prometheus/client_golang/api/prometheus/v1"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/drill"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/monitoring"
	"github.com/drover-mesh/drover/test/workload"
)

// oneOfEachReason gives the alerts about applications their data. No node fits its pods.
const oneOfEachReason = `
{apiVersion: v1, kind: Service, metadata: {name: nowhere}, spec: {selector: {app: nowhere}, ports: [{port: 80}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: nowhere}, spec: {nodeSelector: {a: b}, containers: [{name: main, image: redis}]}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: nowhere}, spec: {selector: {matchLabels: {app: nowhere}},
  template: {metadata: {labels: {app: nowhere}}, spec: {nodeSelector: {a: b}, containers: [{name: main, image: redis}]}}}}
---
{apiVersion: batch/v1, kind: Job, metadata: {name: nowhere}, spec: {activeDeadlineSeconds: 1,
  template: {spec: {restartPolicy: Never, nodeSelector: {a: b}, containers: [{name: main, image: redis}]}}}}
`

// A real Prometheus scrapes every site while a Redis with a standby moves. The mesh is shared with earlier tests, so counters
// are compared with their values before the move.
func TestPrometheusScrapesAMove(t *testing.T) {
	m := begin(t)
	var targets []string
	for _, s := range m.Sites() {
		targets = append(targets, m.forwardMetrics(t, s.Name))
	}
	p := prometheus{t, monitoring.StartPrometheus(t, targets), time.Now()}
	pod := m.run(t, "ams", []byte(strings.Replace(string(workload.Redis), "  name: redis\n",
		"  name: redis\n  annotations: {drover.dev/failover: standby, drover.dev/standby-every: 1h, drover.dev/standby-to: nyc}\n", 1)))
	p.await(`drover_standby_lag_seconds{node="ams", pod="redis"} > 0`)
	p.await(`drover_lease_remaining_seconds{node="ams"} > 0 and drover_lease_required == 1`)
	p.await(`drover_pods{node="ams", phase="Running"} == 1`)
	p.await(`count(drover_store_used_bytes{kind="images"} > 1e6) == 3`)
	p.await(`count(drover_peer_rtt_seconds >= 0.04) == 6`)
	p.await(`sum(drover_raft_is_leader) == 1 and sum(drover_ready) == 3 and sum(drover_gossip_members{state="alive"}) == 9`)
	p.await(`count((drover_certificate_expiry_timestamp_seconds{certificate="node"} - time()) / 86400 > 89 < 90) == 3`)
	for _, path := range []string{"/healthz", "/readyz"} {
		assert.Equal(t, "ok\n", string(httpGet(t, targets[0], path)))
	}
	unhealthy := m.file(t, "ams", "unhealthy.yaml", []byte(oneOfEachReason))
	m.do(t, "ams", "apply", "-f", unhealthy)
	defer m.do(t, "ams", "delete", "-f", unhealthy)
	p.await(`count(drover_object_unhealthy{name="nowhere"}) == 3 * 4 and count(drover_unhealthy_objects >= 1) == 3 * 4`)
	idle := httpGet(t, targets[0], "/metrics")
	const (
		moves    = `drover_migrations_total{node="ams", result="succeeded", mode="pre-copy"}`
		downtime = `drover_migration_downtime_seconds_sum{node="ams", mode="pre-copy"}`
		sent     = `drover_migration_sent_bytes_total{node="ams"}`
		held     = `drover_packets_held_total{node="fra"}`
	)
	before := map[string]float64{}
	for _, series := range []string{moves, downtime, sent, held} {
		before[series] = p.await(series)
	}

	// The move waits at a drill point, with its pod frozen. Both ends must still be scraped.
	counter, err := workload.NewCounter(t.Context(), m.Dialer(lab.ClientSite), net.JoinHostPort(pod.Address, "6379"))
	require.NoError(t, err)
	counter.Start()
	point := filepath.Join(m.DrillDir("ams"), "source.dumped")
	require.NoError(t, os.WriteFile(point, nil, 0o600))
	release := func() { _, _ = os.Remove(point), os.Remove(point+drill.Suffix) }
	defer release()
	var report api.Report
	moved := make(chan error, 1)
	go func() {
		var err error
		report, err = m.migrate(t.Context(), t, "ams", "redis", "fra")
		moved <- err
	}()
	p.await(`drover_migration_frozen_seconds{node="ams", pod="redis", target="fra"} > 0`)
	p.await(`drover_page_store_used_bytes{node="fra"} > 1e6`)
	moving, err := m.clients["ams"].Metrics(t.Context())
	require.NoError(t, err)
	release()
	require.NoError(t, <-moved)
	m.requireUnharmed(t, counter)

	p.await(fmt.Sprintf("%s == %v", moves, before[moves]+1))
	assert.InDelta(t, report.DowntimeMS/1000, p.await(fmt.Sprintf("%s > %v", downtime, before[downtime]))-before[downtime], 1e-6)
	assert.InEpsilon(t, report.BytesSent, p.await(sent)-before[sent], 0.1)
	p.await(fmt.Sprintf("%s > %v", held, before[held]))
	p.await(`absent({pod="redis", node="ams"})`)

	monitoring.Promtool(t, idle, "check", "metrics")
	monitoring.Promtool(t, moving, "check", "metrics")
	served := slices.Concat(monitoring.Served(t, idle), monitoring.Served(t, moving), []string{pathMetric})
	slices.Sort(served)
	assert.ElementsMatch(t, monitoring.Documented(t), slices.Compact(served), "docs/reference/metrics.md (A) must list what is served (B)")
	p.checkDashboard()
	p.checkAlerts()
}

// forwardMetrics returns an address on this host's loopback that leads to a site's.
func (m *mesh) forwardMetrics(t *testing.T, site string) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: lab.MetricsAddress})
	transport := &http.Transport{DialContext: m.Dialer(site)}
	proxy.Transport = transport
	server := httptest.NewServer(proxy)
	t.Cleanup(func() { server.Close(); transport.CloseIdleConnections() })
	return server.Listener.Addr().String()
}

func httpGet(t *testing.T, address, path string) []byte {
	t.Helper()
	resp, err := http.Get("http://" + address + path)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, resp.StatusCode, "%s", body)
	return body
}

// prometheus queries a server that has run since started.
type prometheus struct {
	t       *testing.T
	api     v1.API
	started time.Time
}

// await waits until a query has a result, and returns its first value.
func (p prometheus) await(query string) (value float64) {
	p.t.Helper()
	eventually(p.t, query, func() error {
		result, _, _, err := p.api.Query(p.t.Context(), query, time.Now())
		if vector, _ := result.(model.Vector); len(vector) > 0 {
			value = float64(vector[0].Value)
			return nil
		}
		return errors.Join(err, errors.New("no data"))
	})
	return value
}

// history returns the series for which a query has had a number since the start.
func (p prometheus) history(query string) model.Matrix {
	p.t.Helper()
	result, _, _, err := p.api.QueryRange(p.t.Context(), query, v1.Range{Start: p.started, End: time.Now().Add(time.Second), Step: monitoring.ScrapeInterval / 5})
	require.NoError(p.t, err, query)
	return slices.DeleteFunc(result.(model.Matrix), func(s *model.SampleStream) bool {
		return !slices.ContainsFunc(s.Values, func(v model.SamplePair) bool { return !math.IsNaN(float64(v.Value)) })
	})
}

func (p prometheus) checkDashboard() {
	variables := strings.NewReplacer("$job", "drover", "$site", ".*", "$node", "(ams|fra)", "$__interval", "2m", "$__rate_interval", "1m", "$__range", "1h")
	d := monitoring.ReadDashboard(p.t)
	for _, v := range d.Templating.List {
		if v.Type == "query" {
			args := regexp.MustCompile(`^label_values\((.+), (\w+)\)$`).FindStringSubmatch(variables.Replace(v.Query))
			require.NotNil(p.t, args, v.Query)
			values, _, _, err := p.api.LabelValues(p.t.Context(), args[2], args[1:2], p.started, time.Now())
			require.NoError(p.t, err, v.Query)
			assert.NotEmpty(p.t, values, v.Query)
		}
	}
	for _, panel := range d.Panels {
		for _, target := range panel.Targets {
			query := variables.Replace(target.Expr)
			p.checkSelectors(query)
			if series := p.history(query); assert.NotEmpty(p.t, series, "%s: %s", panel.Title, query) {
				for _, label := range regexp.MustCompile(`{{(\w+)}}`).FindAllStringSubmatch(target.LegendFormat, -1) {
					assert.Contains(p.t, series[0].Metric, model.LabelName(label[1]), "the legend of %s", panel.Title)
				}
			}
		}
	}
}

// checkAlerts runs each rule. Whether it fires is tested with promtool.
func (p prometheus) checkAlerts() {
	for _, a := range monitoring.ReadAlerts(p.t) {
		p.history(a.Expr)
		p.checkSelectors(a.Expr)
	}
}

// checkSelectors requires data for each part of a query, because an empty part can go unnoticed in the result.
func (p prometheus) checkSelectors(query string) {
	selectors := monitoring.Selectors(query)
	assert.NotEmpty(p.t, selectors, query)
	for _, s := range selectors {
		assert.NotEmpty(p.t, p.history(s), "%s in %s", s, query)
	}
}

// pathMetric is served only behind NAT, where TestRelayedPathIsShownAndOutlivesTheAgents looks for it.
const pathMetric = "drover_tunnel_path{path,peer,reason,relay} gauge"
