//go:build root

package host

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// streamer answers with the client's address, and then counts for ever in the same response.
const streamer = `
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8000}]}}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  nodeName: ams
  containers:
  - name: main
    image: python
    readinessProbe: {tcpSocket: {port: 8000}, periodSeconds: 1}
    command:
    - python3
    - -Sc
    - |
      import http.server, itertools, socketserver, time
      class Count(http.server.BaseHTTPRequestHandler):
          def do_GET(self):
              self.wfile.write(b'HTTP/1.0 200 OK\r\nClient: %s\r\n\r\n' % self.headers['X-Forwarded-For'].encode())
              for n in itertools.count():
                  self.wfile.write(b'%d\n' % n)
                  time.sleep(0.05)
      socketserver.ThreadingTCPServer(('', 8000), Count).serve_forever()
`

func TestTheHTTPSRecipeKeepsConnectionsThroughAMove(t *testing.T) {
	m, dir := ownLab(t, lab.Options{Name: httpsName}), t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), 5*patience)
	defer cancel()
	page, err := os.ReadFile("../../docs/network/https.md")
	require.NoError(t, err)
	blocks := regexp.MustCompile("(?s)```(?:sh|yaml)\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	require.Len(t, blocks, 4)
	build, store, proxy, reload := blocks[0][1], blocks[1][1], blocks[2][1], blocks[3][1]

	require.Contains(t, build, "--include=haproxy,dash ") // a site reaches no package mirror
	image, err := workload.Image(ctx, func(line string) { t.Log(line) }, "haproxy", "dash")
	require.NoError(t, err)
	require.NoError(t, m.load(ctx, "ams", "haproxy:debian", image))
	m.loadPython(t)
	certify := func() *x509.CertPool {
		m.inSite(t, "ams", "cd "+dir+"\nopenssl req -x509 -newkey rsa:2048 -nodes -subj /CN=shop -addext subjectAltName=DNS:shop.test -keyout tls.key -out tls.crt\n"+store)
		certificate, err := os.ReadFile(filepath.Join(dir, "tls.crt"))
		require.NoError(t, err)
		roots := x509.NewCertPool()
		require.True(t, roots.AppendCertsFromPEM(certificate))
		return roots
	}
	roots := certify()
	m.do(t, "ams", "apply", "--wait", "-f", m.file(t, "ams", "proxy.yaml", []byte(proxy)))
	m.do(t, "ams", "apply", "--wait", "-f", m.file(t, "ams", "web.yaml", []byte(streamer)))

	get := func(site lab.Site, scheme string, want int) (resp *http.Response, err error) {
		transport := &http.Transport{
			TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}, ForceAttemptHTTP2: site.Name != "fra",
			DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
				_, port, _ := net.SplitHostPort(addr)
				return m.Dialer(lab.ClientSite)(ctx, network, net.JoinHostPort(site.Address.String(), port))
			},
		}
		t.Cleanup(transport.CloseIdleConnections)
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://shop.test/", nil)
		require.NoError(t, err)
		if resp, err = transport.RoundTrip(req); err == nil && resp.StatusCode != want {
			return nil, errors.Join(fmt.Errorf("%s answers %s", site.Name, resp.Status), resp.Body.Close())
		}
		return resp, err
	}
	// each waits until every node answers, and passes its response on.
	each := func(scheme string, want int, do func(*http.Response)) {
		for _, site := range m.Sites() {
			eventually(t, site.Name+" serves "+scheme, func() error {
				resp, err := get(site, scheme, want)
				if err == nil {
					t.Cleanup(func() { _ = resp.Body.Close() })
					do(resp)
				}
				return err
			})
		}
	}
	each("http", http.StatusFound, func(r *http.Response) { require.Equal(t, "https://shop.test/", r.Header.Get("Location")) })
	var streams []*bufio.Scanner
	began := time.Now()
	client := m.inSite(t, lab.ClientSite, "ip -4 -o address")
	each("https", http.StatusOK, func(r *http.Response) {
		require.Contains(t, client, " "+r.Header.Get("Client")+"/")
		streams = append(streams, bufio.NewScanner(r.Body))
	})
	require.Len(t, streams, 3)

	next := make([]int, len(streams))
	requireStreaming := func() {
		sent := int(time.Since(began) / (50 * time.Millisecond)) // the backend can't have counted further yet
		for i, lines := range streams {
			for ; next[i] <= sent+1; next[i]++ {
				require.True(t, lines.Scan(), "the response has ended: %v", lines.Err())
				require.Equal(t, strconv.Itoa(next[i]), lines.Text())
			}
		}
	}
	for _, to := range []string{"fra", "nyc"} {
		m.do(t, "ams", "migrate", "web", "--to", to)
		requireStreaming()
	}

	roots = certify()
	eventually(t, "the proxies have the new certificate", func() error {
		m.inSite(t, "ams", reload)
		for _, site := range m.Sites() {
			resp, err := get(site, "https", http.StatusOK)
			if err != nil {
				return err
			}
			require.NoError(t, resp.Body.Close())
		}
		return nil
	})
	requireStreaming()
}
