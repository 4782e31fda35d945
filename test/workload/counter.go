package workload

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/internal/resp"
)

// Dialer connects from where the client stands.
type Dialer func(ctx context.Context, network, address string) (net.Conn, error)

// patience is how long the counter waits to send before it calls the connection dead.
const patience = 90 * time.Second

// Counter is a client that increments one number in a Redis as fast as it gets answers, over one connection. Those that know it by
// different addresses don't share the number. It never
// connects again: what happens to the connection, the counter reports.
type Counter struct {
	client *resp.Conn
	using  sync.Mutex // held for each exchange with it
	key    string     // of its number
	stop   context.CancelFunc
	done   chan struct{}

	mu           sync.Mutex
	acknowledged int64 // answers received
	mismatched   int64 // answers that were not the number after the one before
	last         int64 // number
	longest      time.Duration
	err          error
	news         chan struct{}
}

// Count is what a counter saw.
type Count struct {
	Connections  int   `json:"connections"`
	Resets       int   `json:"resets"` // connections that broke
	Acknowledged int64 `json:"acknowledged"`
	Lost         int64 `json:"lost"`       // acknowledged, and not in the end's number
	Duplicated   int64 `json:"duplicated"` // in the end's number, and never acknowledged
}

// NewCounter connects to a Redis.
func NewCounter(ctx context.Context, dial Dialer, address string) (*Counter, error) {
	c := &Counter{key: "drover:count:" + address, done: make(chan struct{}), news: make(chan struct{})}
	var conn net.Conn
	err := task.Poll(ctx, 20*time.Millisecond, func(ctx context.Context) (err error) {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // it may have to wait for a standby
		defer cancel()
		conn, err = dial(ctx, "tcp", address)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("connecting to redis at %s: %w", address, errors.Join(ctx.Err(), err))
	}
	c.client = resp.New(conn)
	if _, err := c.client.Do("PING"); err != nil {
		return nil, errors.Join(fmt.Errorf("connecting to redis at %s: %w", address, err), conn.Close())
	}
	return c, nil
}

// Fill stores random data.
func (c *Counter) Fill(ctx context.Context, bytes int64) error {
	const chunk, atOnce = 64 << 10, 64 // values whose answers are waited for together
	c.using.Lock()
	defer c.using.Unlock()
	defer c.client.SetWriteDeadline(time.Time{}) //nolint:errcheck // the next use reports a broken connection
	for i := int64(0); i*chunk < bytes; {
		sent, err := 0, cmp.Or(ctx.Err(), c.client.SetWriteDeadline(time.Now().Add(patience)))
		for ; err == nil && i*chunk < bytes && sent < atOnce; i, sent = i+1, sent+1 {
			value := make([]byte, min(chunk, bytes-i*chunk))
			_, _ = rand.Read(value) // never fails
			err = c.client.Send([]byte("SET"), fmt.Appendf(nil, "fill:%d", i), value)
		}
		for err = cmp.Or(err, c.client.Flush()); err == nil && sent > 0; sent-- {
			_, err = c.client.Reply()
		}
		if err != nil {
			return fmt.Errorf("filling redis: %w", err)
		}
	}
	return nil
}

// Start begins to count.
func (c *Counter) Start() {
	ctx, stop := context.WithCancel(context.Background())
	c.stop = stop
	go func() {
		defer close(c.done)
		for ctx.Err() == nil {
			if c.Once() != nil {
				return
			}
		}
	}()
}

// Once counts one step.
func (c *Counter) Once() error {
	asked := time.Now()
	n, err := c.do("INCR", c.key)
	c.note(n, time.Since(asked), err)
	return err
}

func (c *Counter) do(command ...string) (int64, error) {
	c.using.Lock()
	defer c.using.Unlock()
	return c.client.Do(command...)
}

func (c *Counter) note(n int64, waited time.Duration, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.err = err
	} else {
		if n != c.last+1 {
			c.mismatched++
		}
		c.acknowledged++
		c.last = n
		c.longest = max(c.longest, waited)
	}
	close(c.news)
	c.news = make(chan struct{})
}

// Longest returns the longest wait for an answer since it was last called.
func (c *Counter) Longest() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	longest := c.longest
	c.longest = 0
	return longest
}

// Await returns when n more answers have come.
func (c *Counter) Await(ctx context.Context, n int64) error {
	c.mu.Lock()
	goal := c.acknowledged + n
	c.mu.Unlock()
	for {
		c.mu.Lock()
		reached, err, news := c.acknowledged >= goal, c.err, c.news
		c.mu.Unlock()
		if err != nil || reached {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-news:
		}
	}
}

// Close ends a counter that was never started, or whose pod is lost: nothing is compared.
func (c *Counter) Close() error { return c.client.Close() }

// Stop ends the counting and compares what was acknowledged with what the Redis has. The error is that of the connection.
func (c *Counter) Stop(_ context.Context) (Count, error) {
	defer c.client.Close()
	c.stop()
	<-c.done
	c.mu.Lock()
	count := Count{Connections: 1, Acknowledged: c.acknowledged} // it keeps no dialer
	err := c.err
	c.mu.Unlock()
	if err != nil {
		count.Resets = 1
		return count, fmt.Errorf("the client's connection: %w", err)
	}
	stored, err := c.do("INCRBY", c.key, "0")
	if err != nil {
		count.Resets = 1
		return count, fmt.Errorf("reading the number at the end: %w", err)
	}
	count.Lost = max(0, count.Acknowledged-stored)
	count.Duplicated = max(0, stored-count.Acknowledged)
	if c.mismatched > 0 && count.Lost == 0 && count.Duplicated == 0 {
		count.Duplicated = c.mismatched
	}
	return count, nil
}
