package eviction

import (
	"context"
	"crypto/subtle"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/task"
)

// How often an agent reads the credentials: normally, and after a failure.
const (
	syncEvery  = 30 * time.Second
	retryEvery = 2 * time.Second
)

// Serve answers the API server on addr until ctx ends. The client must have no cache, and namespace is drover's own.
func Serve(ctx context.Context, addr string, c client.Client, namespace string, mesh kube.Viewer, log *slog.Logger) error {
	first, err := syncCredentials(ctx, c, namespace, time.Now())
	if err != nil {
		return err
	}
	var current atomic.Pointer[credentials]
	current.Store(first)
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	server := &http.Server{
		Handler: atSecretPath(&current, &admission.Webhook{Handler: webhook{client: c, mesh: mesh}}),
		TLSConfig: &tls.Config{
			MinVersion:     tls.VersionTLS13,
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &current.Load().certificate, nil },
		},
		ReadTimeout: 10 * time.Second, WriteTimeout: 2 * decideWithin, IdleTimeout: 2 * time.Minute,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}

	ctx, stop := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	defer renewing.Wait()
	defer stop()
	renewing.Go(func() {
		for pause := syncEvery; task.Sleep(ctx, pause); {
			next, err := syncCredentials(ctx, c, namespace, time.Now())
			if err == nil {
				pause = syncEvery
				current.Store(next)
			} else if pause == syncEvery && ctx.Err() == nil {
				pause = retryEvery
				log.Warn("could not check the certificate of the eviction webhook; retrying", "error", err)
			}
		}
	})
	return task.ServeHTTP(ctx, server, listener, 0)
}

// atSecretPath serves only the path of the credentials. Pods can reach the port too, but only the API server knows the path.
func atSecretPath(current *atomic.Pointer[credentials], next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.URL.Path), []byte(current.Load().path)) != 1 {
			http.NotFound(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}
