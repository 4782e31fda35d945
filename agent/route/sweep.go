package route

import (
	"context"
	"errors"
	"fmt"
)

// Sweep does what Teardown does without an open Router, to reset a host to its state before it had an agent. It uses only
// NetNS, NamesDir and Log from cfg. It is idempotent.
func Sweep(ctx context.Context, cfg Config) error {
	cfg.defaults()
	r := newRouter(cfg)
	if err := r.enter(); err != nil {
		return err
	}
	if err := errors.Join(r.adopt(ctx), r.Teardown(ctx), r.Close()); err != nil {
		return fmt.Errorf("sweeping the network: %w", err)
	}
	return nil
}
