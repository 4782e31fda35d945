package host

import (
	"cmp"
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
	CNI      CNI
	From     string // the directory that has the plugin
	Settings install.CNI

	mu       sync.Mutex
	edits    int
	lastEdit time.Time
}

// Chain calls [CNI.Chain] if that is needed, and returns the CNI's own plugins. It returns an [*install.UnfitError] while the CNI
// keeps removing drover's. A CNI that is known not to work is left as it is.
func (c *Chainer) Chain() (plugins []string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if plugins, err = c.CNI.Plugins(); err != nil {
		return nil, err
	}
	entry := movableEntry
	unknown, unfit := c.Settings.Judge(plugins)
	if unfit != nil || len(unknown) > 0 { // it may not deliver to an address that it has not given
		entry = pluginEntry
	}
	if err := cmp.Or(c.CNI.copyForMovable(entry), unfit); err != nil {
		return plugins, err
	}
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
	if c.edits >= maxEdits {
		return plugins, &install.UnfitError{Reason: fmt.Sprintf("the CNI keeps removing %s from %s, so a moved pod would get the wrong address", plugin, file), Fix: install.KeepEntry}
	}
	return plugins, nil
}
