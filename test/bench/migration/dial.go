package migration

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/drover-mesh/drover/internal/task"
)

// Dialer connects from where a client stands.
type Dialer func(ctx context.Context, network, address string) (net.Conn, error)

// patience is how long a client waits for an answer before it calls its connection dead.
const patience = 90 * time.Second

// dialPatiently connects to a program that is about to listen.
func dialPatiently(ctx context.Context, dial Dialer, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for {
		attempt, done := context.WithTimeout(ctx, time.Second)
		conn, err := dial(attempt, "tcp", address)
		done()
		if err == nil {
			return conn, nil
		}
		if task.Pause(ctx, 20*time.Millisecond) != nil {
			return nil, fmt.Errorf("connecting to %s: %w", address, err)
		}
	}
}
