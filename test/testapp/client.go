package testapp

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

const (
	// interval is the client's pause between an answer and its next request.
	interval = 20 * time.Millisecond
	// answerTimeout is when a silent connection counts as broken.
	answerTimeout = 2 * time.Minute
)

// Result is what a client has seen so far.
type Result struct {
	Boot    string // of the server
	Answers int64
	// Wrong counts answers that show lost or repeated increments, or another boot ID.
	Wrong      int64
	LongestGap time.Duration
	// Broken says why the connection ended, for example by a reset.
	Broken string
}

// Err returns an error if the client has noticed anything but delays.
func (r Result) Err() error {
	switch {
	case r.Broken != "":
		return fmt.Errorf("the connection broke after %d answers: %s", r.Answers, r.Broken)
	case r.Wrong > 0:
		return fmt.Errorf("%d of %d answers show lost or repeated increments, or a restart", r.Wrong, r.Answers)
	}
	return nil
}

// Client increments a server's counter over one connection until it is closed. It never reconnects.
type Client struct {
	conn    net.Conn
	answers *bufio.Reader
	done    chan struct{}

	mu     sync.Mutex
	result Result
	count  int64
}

// Connect returns a running client, once it has its first answer.
func Connect(ctx context.Context, dial func(ctx context.Context, network, address string) (net.Conn, error), address string) (*Client, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	conn, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	c := &Client{conn: conn, answers: bufio.NewReader(conn), done: make(chan struct{})}
	if err := c.increment(5 * time.Second); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	go c.run()
	return c, nil
}

func (c *Client) run() {
	defer close(c.done)
	var err error
	for ; err == nil; err = c.increment(answerTimeout) {
		time.Sleep(interval)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !errors.Is(err, net.ErrClosed) {
		c.result.Broken = err.Error()
	}
}

func (c *Client) increment(timeout time.Duration) error {
	asked := time.Now()
	if err := c.conn.SetDeadline(asked.Add(timeout)); err != nil {
		return err
	}
	if _, err := c.conn.Write([]byte("+\n")); err != nil {
		return err
	}
	var boot string
	var count, lines int64
	if _, err := fmt.Fscanln(c.answers, &boot, &count, &lines); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &c.result
	if r.Answers++; r.Answers > 1 && (boot != r.Boot || count <= c.count || lines != r.Answers) {
		r.Wrong++
	}
	r.Boot, c.count, r.LongestGap = boot, count, max(r.LongestGap, time.Since(asked))
	return nil
}

// Result returns what the client has seen so far.
func (c *Client) Result() Result {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.result
}

// Close stops the client.
func (c *Client) Close() error {
	err := c.conn.Close()
	<-c.done
	return err
}
