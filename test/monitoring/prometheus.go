package monitoring

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/api"
	v1 "github.com/prometheus/client_golang/api/prometheus/v1"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// ScrapeInterval is how often [StartPrometheus] scrapes.
const ScrapeInterval = 500 * time.Millisecond

// Tool returns the path of a program in the tools directory, which configs/deps.sh fills. dependency is the command of that script.
func Tool(t *testing.T, dependency, path string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	require.NoError(t, err)
	path = filepath.Join(cmp.Or(os.Getenv("TOOLS"), filepath.Join(cache, "drover/tools")), dependency, path)
	require.FileExists(t, path, "run: configs/deps.sh %s", dependency)
	return path
}

// Promtool runs promtool, and requires that it succeeds.
func Promtool(t *testing.T, stdin []byte, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), Tool(t, "prometheus", "usr/bin/promtool"), args...)
	cmd.Stdin = bytes.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "promtool %v:\n%s", args, out)
}

// StartPrometheus runs a Prometheus on loopback until the test ends. It scrapes the targets as the job "drover", and loads the alert rules.
func StartPrometheus(t *testing.T, targets []string) v1.API {
	t.Helper()
	client, err := api.NewClient(api.Config{Address: runPrometheus(t, targets)})
	require.NoError(t, err)
	return v1.NewAPI(client)
}

// runPrometheus returns the server's URL.
func runPrometheus(t *testing.T, targets []string) string {
	t.Helper()
	dir := t.TempDir()
	rules, err := filepath.Abs(AlertsFile)
	require.NoError(t, err)
	config := fmt.Sprintf("global: {scrape_interval: %s}\nrule_files: [%q]\nscrape_configs: [{job_name: drover, static_configs: [{targets: ['%s']}]}]\n",
		ScrapeInterval, rules, strings.Join(targets, "', '"))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "prometheus.yml"), []byte(config), 0o600))
	log, err := os.Create(filepath.Join(dir, "log"))
	require.NoError(t, err)
	defer log.Close()

	ctx, stop := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, Tool(t, "prometheus", "usr/bin/prometheus"), "--config.file=prometheus.yml", "--storage.tsdb.path=data",
		"--web.listen-address=127.0.0.1:0", "--scrape.discovery-reload-interval=100ms")
	cmd.Dir, cmd.Stderr = dir, log
	t.Cleanup(func() { stop(); _ = cmd.Wait() }) // it reports the kill
	require.NoError(t, cmd.Start())

	var address []byte
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		text, err := os.ReadFile(log.Name())
		require.NoError(c, err)
		require.Contains(c, string(text), "Server is ready to receive web requests")
		address = regexp.MustCompile(`127\.0\.0\.1:[1-9]\d*`).Find(regexp.MustCompile(`Listening on.*`).Find(text))
		require.NotNil(c, address, "%s", text)
	}, 2*time.Minute, 50*time.Millisecond)
	return "http://" + string(address)
}

// Served returns drover's metrics in a scrape, in the form of [Documented].
func Served(t *testing.T, scrape []byte) (all []string) {
	t.Helper()
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(scrape))
	require.NoError(t, err)
	for name, family := range families {
		if strings.HasPrefix(name, "go_") || strings.HasPrefix(name, "process_") {
			continue
		}
		var labels []string
		for _, label := range family.GetMetric()[0].GetLabel() {
			labels = append(labels, label.GetName())
		}
		require.Subset(t, labels, []string{"node", "site"}, name)
		if labels = slices.DeleteFunc(labels, func(l string) bool { return l == "node" || l == "site" }); len(labels) > 0 {
			name += "{" + strings.Join(labels, ",") + "}"
		}
		all = append(all, name+" "+strings.ToLower(family.GetType().String()))
	}
	return all
}
