package progress

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestReportsPostponeEveryTimeoutUpTheChain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		outer, cancel := WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		inner, cancel := WithTimeout(outer, time.Minute)
		defer cancel()
		for range 10 {
			<-time.After(time.Second)
			Report(inner)
		}
		<-inner.Done()
		require.Equal(t, 12*time.Second, time.Since(start))
		require.ErrorIs(t, context.Cause(inner), context.DeadlineExceeded)
	})
}

func TestReportsReachTheClient(t *testing.T) {
	heard := make(chan struct{})
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		Serve(w, r, func(ctx context.Context) {
			for ctx.Err() == nil {
				select {
				case <-heard:
					return
				case <-time.After(10 * time.Millisecond):
					Report(ctx)
				}
			}
		})
		w.WriteHeader(http.StatusAccepted)
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	ctx, cancel := WithTimeout(t.Context(), time.Minute)
	defer cancel()
	request, err := http.NewRequestWithContext(Watch(ctx, sync.OnceFunc(func() { close(heard) })), http.MethodGet, server.URL, nil)
	require.NoError(t, err)
	response, err := server.Client().Do(Follow(request))
	require.NoError(t, err)
	defer response.Body.Close()
	require.Equal(t, http.StatusAccepted, response.StatusCode)
}
