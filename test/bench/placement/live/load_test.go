package live

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestVisitorNoticesEveryFailure(t *testing.T) {
	answers := make(chan string, 8)
	for _, answer := range []string{"1", "reset", "2", "4", "5", "5", "Bad Gateway", "6"} {
		answers <- answer
	}
	close(answers)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		answer := <-answers
		if answer == "reset" {
			panic(http.ErrAbortHandler)
		}
		fmt.Fprintln(w, answer)
	}))
	defer server.Close()
	v := newVisitor(new(net.Dialer).DialContext, server.URL)
	for i, ok := range []bool{true, false, true, false, true, false, false, true} {
		err := v.visit(t.Context())
		require.Equal(t, ok, err == nil, "request %d: %v", i+1, err)
	}
}

func TestSummarize(t *testing.T) {
	var latencies []time.Duration
	require.Zero(t, summarize(latencies))
	for ms := range time.Duration(200) {
		latencies = append(latencies, (200-ms)*time.Millisecond)
	}
	require.Equal(t, Phase{Requests: 200, P50ms: 100, P99ms: 198}, summarize(latencies))
}

func TestManifestIsTheShippedExample(t *testing.T) {
	shipped, err := os.ReadFile("../../../../configs/examples/visits.yaml")
	require.NoError(t, err)
	require.Equal(t, string(shipped), manifest, "run go generate")
}
