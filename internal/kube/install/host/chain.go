package host

import (
	"fmt"
	"sync"
	"time"

	"github.com/drover-mesh/drover/internal/kube/install"
)

// A CNI rewrites its configuration once when it restarts. One that does so maxEdits times, each within calm of the last, undoes
// drover's entry on purpose.
const (
	maxEdits = 3
	calm     = 20 * time.Second
)

// A Chainer keeps drover's plugin in the CNI's configuration. It is safe for concurrent use.
type Chainer struct {
	CNI  CNI
	From string // the directory that has the plugin

	mu       sync.Mutex
	edits    int
	lastEdit time.Time
}

// Chain calls [CNI.Chain] if that is needed, and returns the CNI's own plugins. It returns an [*install.UnfitError] while the CNI
// keeps removing drover's.
func (c *Chainer) Chain() (plugins []string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.lastEdit) > calm {
		c.edits = 0
	}
	file, err := c.CNI.Check()
	if err != nil {
		if err := c.CNI.Chain(c.From); err != nil {
			return nil, err
		}
		c.edits, c.lastEdit = c.edits+1, time.Now()
	}
	if err := c.CNI.CopyForMovable(); err != nil {
		return nil, err
	}
	if plugins, err = c.CNI.Plugins(); err == nil && c.edits >= maxEdits {
		err = &install.UnfitError{Reason: fmt.Sprintf("the CNI keeps removing %s from %s, so a moved pod would get the wrong address", plugin, file), Fix: install.KeepEntry}
	}
	return plugins, err
}
