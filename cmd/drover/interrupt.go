package main

import (
	"context"
	"fmt"
	"os"
	"sync"
)

// operation is a long-running request to an agent that can be rolled back.
type operation struct {
	do       func(ctx context.Context) error // returns when the operation ends, or at once when ctx ends
	undo     func(ctx context.Context)       // requests a rollback, after which do returns; stops when ctx ends
	exitHint string                          // printed if the user stops waiting
}

// interruptible runs an operation. The first interrupt requests a rollback. The second exits without waiting.
func (c *cli) interruptible(ctx context.Context, run operation) error {
	ctx, leave := context.WithCancel(ctx)
	var undoing sync.WaitGroup
	defer func() {
		leave()
		undoing.Wait()
	}()
	signals := make(chan os.Signal, 2)
	defer c.notify(signals)()
	over := make(chan error, 1)
	go func() { over <- run.do(ctx) }()
	interrupted := false
	for {
		select {
		case err := <-over:
			if err != nil && ctx.Err() != nil {
				fmt.Fprintln(c.err, "drover: stopped waiting; "+run.exitHint)
				return errInterrupted
			}
			return err
		case <-signals:
			if interrupted {
				leave()
				undoing.Wait()
				continue
			}
			interrupted = true
			fmt.Fprintln(c.err, "drover: cancelling; press Ctrl-C again to exit without waiting")
			undoing.Go(func() { run.undo(ctx) })
		}
	}
}
