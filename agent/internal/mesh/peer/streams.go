package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/drover-mesh/drover/transport"
)

// ServeStreams calls handle for each stream of a listener until ctx ends. It then closes the listener and waits for the
// handlers. A stream is closed when its handler returns, and reset when ctx ends.
func ServeStreams(ctx context.Context, ln net.Listener, handle func(*transport.Conn)) error {
	defer context.AfterFunc(ctx, func() { _ = ln.Close() })()
	var handlers sync.WaitGroup
	defer handlers.Wait()
	for {
		conn, err := ln.Accept()
		if errors.Is(err, net.ErrClosed) || ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("accepting streams on %s: %w", ln.Addr(), err)
		}
		c, ok := conn.(*transport.Conn)
		if !ok {
			return fmt.Errorf("unexpected stream of type %T", conn)
		}
		handlers.Go(func() {
			defer c.Close()
			defer context.AfterFunc(ctx, func() { c.Reset(abandoned) })() // the peer may retry with the restarted agent
			handle(c)
		})
	}
}
