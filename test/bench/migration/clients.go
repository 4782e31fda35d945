package migration

import (
	"context"
	"errors"
	"sync"

	"github.com/drover-mesh/drover/internal/task"
)

// clients are the load and the probe of a guest.
type clients struct {
	probe *probe
	stop  context.CancelFunc
	load  chan error // of the load, once it has ended
	ended func() error
}

// startClients lets clients use a guest until they are ended, or ctx does: then their connections are closed.
func startClients(ctx context.Context, g guest, rate float64) *clients {
	loading, stop := context.WithCancel(ctx)
	c := &clients{probe: startProbe(g.ask), stop: stop, load: make(chan error, 1)}
	abandon := context.AfterFunc(ctx, g.close)
	go func() { c.load <- g.load(loading, rate) }()
	c.ended = sync.OnceValue(func() error {
		stop()
		err := errors.Join(<-c.load, c.probe.end())
		abandon()
		return err
	})
	return c
}

// settle lets some seconds go by. The error is that of a connection.
func (c *clients) settle(ctx context.Context) error {
	if err := task.Pause(ctx, warmUp); err != nil {
		return err
	}
	select {
	case err := <-c.load:
		c.load <- nil
		return errors.Join(errors.New("the load has ended"), err)
	default:
	}
	return c.probe.await(ctx, 1)
}

// end stops the clients once all that they asked is answered, and returns what broke a connection. Done again it returns the same.
func (c *clients) end() error { return c.ended() }
