//go:build root

package host

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// pageReader visits one page of the example, and fails unless each visit is counted exactly once.
type pageReader struct{ *visitor }

// Beat implements [programs.Client].
func (r pageReader) Beat(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience/4)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, r.url, nil)
	if err != nil {
		return err
	}
	resp, err := r.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if string(answer) != fmt.Sprintln(r.n+1) {
		return fmt.Errorf("visit %d of %s: %s: %q", r.n+1, r.url, resp.Status, answer)
	}
	r.n++
	return nil
}

// applyExample runs the shipped file unchanged, on the distribution's builds of its programs. It returns the pods by tier.
func (m *mesh) applyExample(t *testing.T) (tiers map[string]api.Pod, remove func()) {
	t.Helper()
	file, err := filepath.Abs("../../configs/examples/visits.yaml")
	require.NoError(t, err)
	python, err := workload.Image(t.Context(), func(line string) { t.Log(line) }, "python3")
	require.NoError(t, err)
	var loading errgroup.Group
	for name, path := range map[string]string{"nginx:1": images["nginx"], "python:3-slim": python, "redis:7": images["redis"]} {
		loading.Go(func() error { return m.load(t.Context(), "ams", name, path) })
	}
	require.NoError(t, loading.Wait())
	list := func() []api.Pod {
		pods, err := m.clients["ams"].ListPods(t.Context(), false)
		require.NoError(t, err)
		return pods
	}
	remove = func() {
		if t.Failed() {
			for _, p := range list() {
				stdout, stderr, _ := m.drover(t, "ams", "logs", p.Name)
				t.Logf("the log of %s:\n%s%s", p.Name, stdout, stderr)
			}
		}
		m.do(t, "ams", "delete", "-f", file)
		require.True(t, waitFor(func() bool { return len(list()) == 0 }), "the pods are removed")
		m.do(t, "ams", "delete", "pvc", "data-db-0")
		m.do(t, "ams", "volume", "rm", "data-db-0")
	}
	if _, stderr, exit := m.drover(t, "ams", "apply", "-f", file, "--wait", "--timeout", "100s"); exit != 0 {
		defer remove()
		t.Fatal(stderr)
	}
	tiers = map[string]api.Pod{}
	for _, p := range list() {
		tier, _, _ := strings.Cut(p.Name, "-")
		tiers[tier] = p
	}
	return tiers, remove
}

// Outside clients use the NodePort of every node, over connections that they keep and over new ones. The tiers keep
// reconnecting too, so the moves also meet handshakes and DNS queries.
func TestExampleServesEveryRequestWhileItsTiersMove(t *testing.T) {
	m := begin(t)
	tiers, remove := m.applyExample(t)
	defer remove()

	var load []*beats
	outside := m.Dialer(lab.ClientSite)
	for _, site := range m.Sites() {
		address := net.JoinHostPort(site.Address.String(), "30080")
		fresh := pageReader{newVisitor(outside, address, "fresh-"+site.Name)}
		fresh.http.Transport = &http.Transport{DialContext: outside, DisableKeepAlives: true}
		eventually(t, "the NodePort of "+site.Name+" answers", func() error { return fresh.Beat(t.Context()) })
		for _, r := range []pageReader{fresh, {newVisitor(outside, address, "kept-"+site.Name)}} {
			b := startBeats(r)
			defer b.end()
			load = append(load, b)
		}
	}
	// Redis would answer if the policy let this through.
	checkIsolation := func() {
		const probe = `print IO::Socket::INET->new(PeerAddr => $_, Timeout => /^api/ ? 60 : 1) ? "open\n" : "$!\n" for @ARGV`
		got := m.do(t, "ams", "pod", "exec", tiers["web"].Name, "--", "perl", "-MIO::Socket::INET", "-e", probe, "api:80", "db-0.db:6379")
		assert.Equal(t, "open\nConnection timed out\n", got)
	}
	checkIsolation()

	next := map[string]string{"ams": "fra", "fra": "nyc", "nyc": "ams"}
	for _, together := range [][]string{{"web"}, {"api"}, {"db"}, {"web", "api"}, {"api", "db"}} {
		var moves errgroup.Group
		for _, tier := range together {
			p := m.awaitSettled(t, tiers[tier].Name)
			t.Logf("moving %s from %s to %s", tier, p.Node, next[p.Node])
			moves.Go(func() error {
				_, err := m.migrate(t.Context(), t, p.Node, p.Name, next[p.Node])
				return err
			})
		}
		require.NoError(t, moves.Wait(), "moving %v", together)
		var gap float64
		for _, b := range load {
			require.NoError(t, b.await(2), "after moving %v", together)
			gap = max(gap, api.Milliseconds(b.longest()))
		}
		t.Logf("moved %v: the slowest request took %.0f ms", together, gap)
	}
	checkIsolation()
	for _, b := range load {
		require.NoError(t, b.end())
	}
	for _, before := range tiers {
		now := m.awaitSettled(t, before.Name)
		require.Equal(t, before.UID, now.UID)
		require.Zero(t, now.Containers[0].Restarts, now.Name)
	}
}
