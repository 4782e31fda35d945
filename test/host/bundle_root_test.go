//go:build root

package host

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/transport"
)

// failingProbes is a pod whose probes fail with errors that quote them.
const failingProbes = `
apiVersion: v1
kind: Pod
metadata: {name: probed}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  containers:
  - name: exec
    image: python
    command: [python3, -Sc, 'import time; time.sleep(600)']
    livenessProbe: {failureThreshold: 1, timeoutSeconds: 60, exec: {command: [check -ps3cret-probe-command, s3cret-probe-argument]}}
  - name: http
    image: python
    command: [python3, -Sc, 'import time; time.sleep(600)']
    livenessProbe:
      failureThreshold: 1
      httpGet: {port: 80, path: '/health?key=s3cret-probe-path', httpHeaders: [{name: X-Key, value: s3cret-probe-header}]}
`

// plantSecrets gets secrets into the log of ams, in addition to those of busyPod. It returns all of them.
func (m *mesh) plantSecrets(t *testing.T) []string {
	t.Helper()
	m.run(t, "ams", []byte(failingProbes))
	t.Cleanup(func() { _ = m.clients["ams"].RemovePod(context.Background(), "probed") }) // it is gone, unless the test has failed

	token := transport.Token{Secret: [16]byte([]byte(rand.Text()))}.String()
	m.drover(t, "ams", "pod", "get", token) // pasted in the wrong place

	_, err := m.clients["ams"].RunPod(t.Context(), []byte(strings.Replace(busyPod, "pre-copy", "s3cret-rejected", 1)), "ams")
	require.ErrorContains(t, err, "s3cret-rejected")
	m.pullFromRegistryThatQuotesPasswords(t, "ams")

	eventually(t, "the secrets are in the agent's log", func() error {
		log, err := os.ReadFile(m.AgentLog("ams"))
		for _, want := range []string{"s3cret-probe-command", "s3cret-probe-path", "s3cret-rejected", "s3cret-registry", token} {
			if !strings.Contains(string(log), want) {
				err = errors.Join(err, errors.New("it lacks "+want))
			}
		}
		return err
	})
	eventually(t, "removing the pod, so that no manifest tells its secrets", func() error { return m.clients["ams"].RemovePod(t.Context(), "probed") })

	secrets := append(m.keys(t), token)
	for name := range strings.FieldsSeq(`annotation env argument memory log file probe-command probe-argument probe-path probe-header rejected registry otel`) {
		secrets = append(secrets, "s3cret-"+name)
	}
	return secrets
}

func (m *mesh) pullFromRegistryThatQuotesPasswords(t *testing.T, site string) {
	t.Helper()
	server := &httptest.Server{Config: &http.Server{ReadHeaderTimeout: patience, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		w.Header().Set("WWW-Authenticate", "Basic")
		w.WriteHeader(http.StatusUnauthorized)
		fmt.Fprintf(w, `{"errors": [{"code": "UNAUTHORIZED", "message": "%s is wrong"}]}`, password)
	})}}
	require.NoError(t, m.InNetwork(site, func() (err error) {
		server.Listener, err = net.Listen("tcp", "127.0.0.1:0")
		return err
	}))
	server.Start()
	defer server.Close()
	host := server.Listener.Addr().String()
	auth := fmt.Sprintf(`{"auths": {%q: {"auth": %q}}}`, host, base64.StdEncoding.EncodeToString([]byte("me:s3cret-registry")))
	m.inSite(t, site, "mkdir -p /run/containers/0; echo '"+auth+"' > /run/containers/0/auth.json")
	t.Cleanup(func() { m.inSite(t, site, "rm -r /run/containers") })
	_, _, code := m.drover(t, site, "image", "pull", "--insecure", host+"/private:1")
	require.NotZero(t, code)
}

// keys returns a part of each key of the lab's nodes.
func (m *mesh) keys(t *testing.T) (keys []string) {
	t.Helper()
	for _, site := range m.Sites() {
		dir, err := m.Path(site.Name, "/etc/drover/identity")
		require.NoError(t, err)
		files, err := filepath.Glob(dir + "/*.key")
		require.NoError(t, err)
		require.GreaterOrEqual(t, len(files), 2, "the node's key and the gossip key")
		for _, file := range files {
			key, err := os.ReadFile(file)
			require.NoError(t, err)
			if block, _ := pem.Decode(key); block != nil {
				key = block.Bytes
			}
			keys = append(keys, string(key[len(key)-25:len(key)-1]))
		}
	}
	return keys
}

func (m *mesh) requireBundleOfMesh(t *testing.T, secrets []string) {
	t.Helper()
	archive, summary, code := m.drover(t, "nyc", "support-bundle", "--all-nodes", "--timeout", "2m", "-f", "-")
	require.Zero(t, code, summary)
	t.Log(summary)
	files := requireNoSecrets(t, archive, secrets)
	for name, want := range map[string]string{
		"index.json":               `"path": "nodes/fra/criu.log"`,
		"mesh/nodes.jsonl":         `"name":"fra"`,
		"mesh/pods.jsonl":          `"reason":"OOMKilled"`,
		"mesh/manifests.jsonl":     `"env":[{"name":"PASSWORD"}]`,
		"mesh/migrations.jsonl":    `[redacted]`,
		"mesh/move-history.jsonl":  `"downtime_ms"`,
		"mesh/events.jsonl":        `"reason":"Unhealthy"`,
		"nodes/ams/agent.log":      "stopping a container because a probe failed",
		"nodes/ams/config.yaml":    "node: ams",
		"nodes/ams/metrics.txt":    "drover_migration_downtime_seconds",
		"nodes/ams/routes.txt":     "table 8801",
		"nodes/fra/criu.log":       "Can't open file [redacted]",
		"nodes/fra/doctor.json":    `"check": "criu"`,
		"nodes/fra/nftables.txt":   "chain ",
		"nodes/fra/status.json":    `"node": "fra"`,
		"nodes/nyc/goroutines.txt": "agent.(*agent).serve(...)",
		"nodes/nyc/versions.txt":   "Linux ",
	} {
		assert.Contains(t, files[name], want, name)
	}
}

// requireBundleWithoutAgent has journalctl print the site's log file, because a lab has no journal.
func (m *mesh) requireBundleWithoutAgent(t *testing.T, site string, secrets []string) {
	t.Helper()
	log, err := os.ReadFile(m.AgentLog(site))
	require.NoError(t, err)
	require.Contains(t, string(log), "s3cret-env")
	dir, err := m.Path(site, "/run/journal-test")
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(dir, 0o700))
	defer os.RemoveAll(dir)
	require.NoError(t, os.WriteFile(dir+"/log", append(log, "the collector refuses the key s3cret-otel\n"...), 0o600))
	require.NoError(t, os.WriteFile(dir+"/journalctl", []byte("#!/bin/sh\ncat /run/journal-test/log\n"), 0o700))
	t.Log(m.inSite(t, site, `cd /run/journal-test; PATH=$PWD:$PATH OTEL_EXPORTER_OTLP_HEADERS=key=s3cret-otel drover support-bundle --timeout 2m -f bundle`))
	archive, err := os.ReadFile(dir + "/bundle")
	require.NoError(t, err)
	files := requireNoSecrets(t, string(archive), secrets)
	assert.Contains(t, files["index.json"], "no agent listens there")
	assert.Contains(t, files["nodes/"+site+"/journal.log"], "Can't open file [redacted]")
	assert.Contains(t, files["nodes/"+site+"/doctor.json"], `"check": "criu"`)
}

// requireNoSecrets searches each file of a bundle for each secret: as it is, in hex and in base64. It returns the files.
func requireNoSecrets(t *testing.T, archive string, secrets []string) map[string]string {
	t.Helper()
	plain, err := gzip.NewReader(strings.NewReader(archive))
	require.NoError(t, err)
	files := map[string]string{}
	for entries := tar.NewReader(plain); ; {
		header, err := entries.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err)
		data, err := io.ReadAll(entries)
		require.NoError(t, err)
		_, name, _ := strings.Cut(header.Name, "/")
		files[name] = string(data)
	}
	for _, secret := range secrets {
		inHex := hex.EncodeToString([]byte(secret))
		forms := []string{secret, inHex, strings.ToUpper(inHex)}
		for skip := range 3 { // base64 encodes three bytes at a time, and the secret may start at any of them
			whole := []byte(secret[skip:][:(len(secret)-skip)/3*3])
			forms = append(forms, base64.StdEncoding.EncodeToString(whole), base64.URLEncoding.EncodeToString(whole))
		}
		for name, text := range files {
			for _, form := range forms {
				if at := strings.Index(text, form); at >= 0 {
					t.Errorf("%s has the secret %q: %q", name, secret, text[max(0, at-200):at+len(form)])
				}
			}
		}
	}
	return files
}
