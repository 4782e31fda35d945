package registry

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/volumes/oci"
)

func TestPullWaitsForRateLimit(t *testing.T) {
	s := serve(t)
	s.push(t, "tool:1", imageFor(t, oci.Host(), 1000))
	r := open(t, s.name(t, "tool:1"), insecure)
	limit := func(retryAfter string, lasts time.Duration) *atomic.Int64 {
		until, refused := time.Now().Add(lasts), new(atomic.Int64)
		s.intercept(func(next http.Handler, w http.ResponseWriter, r *http.Request) {
			if time.Now().After(until) {
				next.ServeHTTP(w, r)
				return
			}
			refused.Add(1)
			w.Header().Set("Retry-After", retryAfter)
			w.WriteHeader(http.StatusTooManyRequests)
		})
		return refused
	}
	refused := limit("1", time.Second)
	_, err := r.Image(t.Context(), oci.Host())
	require.NoError(t, err)
	require.LessOrEqual(t, refused.Load(), int64(1))

	refused = limit("3600", time.Hour)
	_, err = r.Image(t.Context(), oci.Host())
	require.ErrorIs(t, err, ErrUnreachable)
	require.Regexp(t, "rate limit is reached.*try again in 1h0m0s", err.Error())
	require.True(t, permanent(err), "a download does not keep asking")
	require.EqualValues(t, 1, refused.Load())

	limit("", time.Hour)
	_, err = r.Image(t.Context(), oci.Host())
	require.ErrorContains(t, err, "rate limit is reached")
}

// busy is a registry that is never available. It records the bodies of requests.
type busy struct {
	retryAfter string
	bodies     []string
}

func (b *busy) RoundTrip(req *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(req.Body)
	b.bodies = append(b.bodies, string(body))
	w := httptest.NewRecorder()
	w.Header().Set("Retry-After", b.retryAfter)
	w.WriteHeader(http.StatusServiceUnavailable)
	return w.Result(), err
}

func TestWaitsAreLimited(t *testing.T) {
	for _, c := range []struct {
		retryAfter    string
		timeout, took time.Duration
		requests      int
	}{
		{"0", time.Hour, 5 * time.Second, 6},
		{"25", time.Hour, 50 * time.Second, 3},
		{"60", time.Hour, time.Minute, 2},
		{"60", time.Second, time.Second, 1},
		{"Sat, 01 Jan 2000 00:00:58 GMT", time.Hour, time.Minute, 4}, // the fake clock starts at midnight of that day
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://example.org/token", strings.NewReader("grant"))
			require.NoError(t, err)
			registry, start := &busy{retryAfter: c.retryAfter}, time.Now()
			_, err = obeyRetryAfter{registry}.RoundTrip(req)
			require.Error(t, err)
			require.Equal(t, c.took, time.Since(start), c.retryAfter)
			require.Equal(t, strings.Repeat("grant", c.requests), strings.Join(registry.bodies, ""), c.retryAfter)
		})
	}
}

func FuzzParseRetryAfter(f *testing.F) {
	for _, seed := range []string{"3", "-1", "4294967295", "Fri, 31 Dec 9999 23:59:59 GMT"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		wait, _ := parseRetryAfter(value, time.Unix(1e9, 0))
		require.GreaterOrEqual(t, wait, time.Second)
	})
}
