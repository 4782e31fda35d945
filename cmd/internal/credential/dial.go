package credential

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/transport"
)

// headStart is how long each server has before the next is also tried.
const headStart = 300 * time.Millisecond

// Dial connects to the first server that accepts the user. One refusal is not final: that server may not know a new user yet.
// Its errors are of type *[api.Error].
func (c *Credential) Dial(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var attempts sync.WaitGroup
	first, failures := make(chan net.Conn, 1), make([]error, len(c.servers))
	for i, server := range c.servers {
		attempts.Go(func() {
			select {
			case <-ctx.Done():
				failures[i] = ctx.Err()
				return
			case <-time.After(time.Duration(i) * headStart):
			}
			var conn net.Conn
			if conn, failures[i] = server.Dial(ctx); failures[i] != nil {
				return
			}
			select {
			case first <- conn:
				cancel()
			default:
				_ = conn.Close()
			}
		})
	}
	attempts.Wait()
	if len(first) > 0 {
		return <-first, nil
	}
	const what = "connecting to the mesh"
	err := errors.Join(failures...)
	if denied, ok := errors.AsType[*transport.DeniedError](err); ok {
		return nil, api.Errorf(api.PermissionDenied, what, "%w", denied).WithCure("ask an admin for a new one: drover user create")
	}
	return nil, api.Errorf(api.Unavailable, what, "%s", strings.ReplaceAll(err.Error(), "\n", "; ")).
		WithCure("check that UDP reaches the addresses in the credential file, or run drover status on a server")
}
