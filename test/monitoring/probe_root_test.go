//go:build root

package monitoring

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/drill/check"
	"github.com/drover-mesh/drover/internal/drill/scenario"
)

func TestDrillProbeQueriesPrometheus(t *testing.T) {
	var errorCount atomic.Int32
	exporter := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "shop_errors{page=\"cart\"} 0\nshop_errors{page=\"pay\"} %d\n", errorCount.Load())
	}))
	defer exporter.Close()
	url := runPrometheus(t, []string{exporter.Listener.Addr().String()})
	probe := func(url, query string) check.Check {
		return check.Probe(check.Target{}, scenario.Probe{
			Every: 50 * time.Millisecond, Timeout: time.Minute,
			Prometheus: &scenario.Prometheus{URL: url, Query: query, Min: new(0.0), Max: new(1.0)},
		})
	}

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	alarmed, alarm := context.WithCancelCause(ctx)
	defer alarm(nil)
	group, err := check.Start(ctx, []check.Check{probe(url, "shop_errors"), probe(url+"/", `scalar(shop_errors{page="cart"}) + 1`)},
		func(_ string, err error) { alarm(err) })
	require.NoError(t, err)
	errorCount.Store(5)
	<-alarmed.Done()
	errorCount.Store(0)
	results := group.Finish(ctx, time.Minute)
	assert.False(t, results[0].Passed, "although it has recovered")
	assert.Contains(t, results[0].Detail, `page="pay"} is 5, above the max of 1`)
	assert.True(t, results[1].Passed, results[1].Detail)

	for cause, c := range map[string]check.Check{
		"below the min":  probe(url, "-1"),
		"no data":        probe(url, "shop_typo"),
		"not a number":   probe(url, "0/0"),
		"parse error":    probe(url, "sum("),
		"instant vector": probe(url, "shop_errors[1m]"),
		"status 404":     probe(strings.Replace(url, "//", "//user:secret@", 1)+"/wrong", "1"),
	} {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond) // Start retries until then
			defer cancel()
			err := c.Start(ctx, alarm)
			require.ErrorContains(t, err, cause)
			require.NotContains(t, err.Error(), "secret")
		}, time.Minute, time.Millisecond)
	}
}
