package migrate

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// maxImages limits the number of files in a checkpoint. A pod with a thousand processes has about five thousand.
	maxImages = 1 << 16
	// stalled is how long a take-over waits without receiving anything before it gives up.
	stalled = 30 * time.Second
)

// inbound tracks the data that has arrived for a pod. The images, the writable layer and the final manifest come on
// different streams, in any order.
type inbound struct {
	mu      sync.Mutex
	images  map[string]File
	uppers  int
	pages   bool // all pages have arrived
	err     error
	changed chan struct{} // closed and replaced when something arrives or fails
}

func newInbound() inbound {
	return inbound{images: map[string]File{}, changed: make(chan struct{})}
}

func (c *inbound) addImage(f File) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.images[f.Name] = f
	c.notify()
}

// checkImage refuses another image if there would be too many, or if an earlier transfer failed.
func (c *inbound) checkImage() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.images) >= maxImages {
		return fmt.Errorf("a checkpoint has at most %d images", maxImages)
	}
	return c.err
}

func (c *inbound) addUpper() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.uppers++
	c.notify()
}

// awaitUppers waits until n generations of the writable layer have been applied, or a transfer fails.
func (c *inbound) awaitUppers(ctx context.Context, n int) error {
	for {
		c.mu.Lock()
		applied, changed, err := c.uppers, c.changed, c.err
		c.mu.Unlock()
		if applied >= n || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}

func (c *inbound) addPages() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pages = true
	c.notify()
}

// abort records that a transfer failed, and returns err.
func (c *inbound) abort(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil { // the first error causes the later ones
		c.err = err
	}
	c.notify()
	return err
}

func (c *inbound) notify() {
	close(c.changed)
	c.changed = make(chan struct{})
}

// wait waits until everything that m lists has arrived, with the digests that the source computed.
func (c *inbound) wait(ctx context.Context, m Manifest) error {
	for {
		isComplete, changed, err := c.isComplete(m)
		if isComplete || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-time.After(stalled):
			return fmt.Errorf("nothing has arrived for %s, and the checkpoint is incomplete; missing: %s", stalled, c.missing(m))
		}
	}
}

// isComplete reports whether everything has arrived. If not, the channel signals the next change.
func (c *inbound) isComplete(m Manifest) (bool, <-chan struct{}, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return false, nil, c.err
	}
	if len(m.Images) == 0 {
		return false, nil, errors.New("the checkpoint has no images")
	}
	for _, want := range m.Images {
		got, ok := c.images[want.Name]
		if !ok {
			return false, c.changed, nil
		}
		if got != want {
			return false, nil, fmt.Errorf("image %s arrived with %d bytes and digest %s, and was sent with %d and %s",
				want.Name, got.Size, got.Digest, want.Size, want.Digest)
		}
	}
	return c.uppers >= m.Uppers && (c.pages || m.Pages == nil), c.changed, nil
}

// missing describes what has not arrived, for an error message.
func (c *inbound) missing(m Manifest) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var names []string
	for _, want := range m.Images {
		if _, ok := c.images[want.Name]; !ok {
			names = append(names, want.Name)
		}
	}
	text := fmt.Sprintf("%d of %d images %v, %d of %d generations of the writable layer",
		len(names), len(m.Images), names, m.Uppers-c.uppers, m.Uppers)
	if m.Pages != nil && !c.pages {
		text += ", memory"
	}
	return text
}
