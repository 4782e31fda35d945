package probe

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pod"
)

// The server spells out gRPC's frames, so that it shares no code with the probe.
func TestGRPCProbe(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		request, _ := io.ReadAll(r.Body)
		status, known := map[string]byte{"\x00\x00\x00\x00\x00": 1, "\x00\x00\x00\x00\x06\x0a\x04down": 2}[string(request)]
		w.Header().Set("Content-Type", "application/grpc")
		if !known || r.URL.Path != "/grpc.health.v1.Health/Check" {
			w.Header().Set("Grpc-Status", "5")
			return
		}
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
		w.Write([]byte{0, 0, 0, 0, 2, 8, status})
	}))
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	defer server.Close()
	addr := server.Listener.Addr().(*net.TCPAddr)
	check := func(service string) error {
		return probeGRPC(t.Context(), new(net.Dialer).DialContext, &pod.GRPCProbe{Port: addr.Port, Service: service}, addr.IP.String())
	}
	require.NoError(t, check(""))
	require.ErrorContains(t, check("down"), "the status is NOT_SERVING")
	require.ErrorContains(t, check("other"), "not_found")
}
