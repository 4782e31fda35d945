package tracing

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
)

func upload(t *testing.T, variables ...string) error {
	setEnv(t, variables...)
	s, err := readSettings(os.Getenv)
	require.NoError(t, err)
	return newClient(s, "v1").UploadTraces(t.Context(), []*tracepb.ResourceSpans{{ScopeSpans: []*tracepb.ScopeSpans{{Spans: []*tracepb.Span{{Name: "move"}}}}}})
}

func writePEM(t *testing.T, kind string, der []byte) string {
	file := filepath.Join(t.TempDir(), "pem")
	require.NoError(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	return file
}

func TestProtocols(t *testing.T) {
	for protocol, want := range map[string]struct{ contentType, encoding string }{
		httpProtobuf: {"application/x-protobuf", "Content-Encoding"}, grpc: {"application/grpc", "Grpc-Encoding"},
	} {
		t.Run(protocol+" with headers and gzip", func(t *testing.T) {
			c := startCollector(t)
			require.NoError(t, upload(t, "OTEL_EXPORTER_OTLP_PROTOCOL="+protocol, "OTEL_EXPORTER_OTLP_ENDPOINT="+c.URL,
				"OTEL_EXPORTER_OTLP_HEADERS=authorization=Basic%20YQ==, x-scope-orgid = a b", "OTEL_EXPORTER_OTLP_COMPRESSION=gzip"))
			require.Len(t, c.tree()["move"], 1)
			require.Subset(t, c.request.Header, http.Header{
				"Authorization": {"Basic YQ=="}, "X-Scope-Orgid": {"a b"}, "Content-Type": {want.contentType}, want.encoding: {"gzip"},
			})
		})
		t.Run(protocol+" with mutual TLS", func(t *testing.T) {
			c := newCollector(t)
			c.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
			c.StartTLS()
			der, err := x509.MarshalPKCS8PrivateKey(c.TLS.Certificates[0].PrivateKey)
			require.NoError(t, err)
			cert, key := writePEM(t, "CERTIFICATE", c.Certificate().Raw), writePEM(t, "PRIVATE KEY", der)
			env := []string{
				"OTEL_EXPORTER_OTLP_PROTOCOL=" + protocol, "OTEL_EXPORTER_OTLP_ENDPOINT=" + c.URL,
				"OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE=" + cert, "OTEL_EXPORTER_OTLP_CLIENT_KEY=" + key,
			}
			require.ErrorContains(t, upload(t, env...), "unknown authority")
			require.NoError(t, upload(t, append(env, "OTEL_EXPORTER_OTLP_CERTIFICATE="+cert)...))
			require.Len(t, c.tree()["move"], 1)
		})
	}
}

func TestFailuresAreToldApartAndQuoteNoSecret(t *testing.T) {
	elsewhere := startCollector(t)
	for _, c := range []struct {
		status   int // 0 hangs
		rejected bool
	}{{0, false}, {http.StatusServiceUnavailable, false}, {http.StatusUnauthorized, true}, {http.StatusTemporaryRedirect, true}} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			if c.status == 0 {
				<-r.Context().Done()
				return
			}
			w.Header().Set("Location", elsewhere.URL+"/v1/traces")
			w.WriteHeader(c.status)
		}))
		server.Config.Protocols = elsewhere.Config.Protocols
		server.Start()
		for _, protocol := range []string{httpProtobuf, grpc} {
			env := []string{"OTEL_EXPORTER_OTLP_PROTOCOL=" + protocol, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=" + server.URL + "/?key=secret"}
			if c.status == 0 {
				env = append(env, "OTEL_EXPORTER_OTLP_TIMEOUT=50")
			}
			err := upload(t, env...)
			require.Error(t, err)
			require.Equal(t, c.rejected, errors.Is(err, errRejected), "%s, status %d: %v", protocol, c.status, err)
			require.NotContains(t, err.Error(), "secret")
		}
		server.Close()
	}
	require.Empty(t, elsewhere.tree(), "a redirect is not followed")
}
