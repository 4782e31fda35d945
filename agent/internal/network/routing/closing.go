package routing

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// detoursImage lists the connections that other nodes finish for a pod, as [route.Detour]. It exists only if there are any.
const detoursImage = "detours.json"

// Closing takes care of a frozen pod's orphaned sockets. Its work runs beside the dump, so that the freeze does not get longer.
type Closing struct {
	b       *Buffer
	plan    migrate.Plan
	work    sync.WaitGroup
	outcome migrate.Closing
}

// NewClosing prepares for the dump of a move or a checkpoint.
func (b *Buffer) NewClosing(p migrate.Plan) *Closing { return &Closing{b: b, plan: p} }

// Keep starts to keep the orphans on this node, and to send the image that lists them. The pod's egress must be shut. It does
// nothing in a checkpoint.
func (c *Closing) Keep(images string, send chan<- migrate.Image) {
	if c.plan.Source == c.plan.Target {
		return
	}
	c.work.Go(func() {
		var err error
		if c.plan.Preserves.Has(preserve.ClosingConnections) {
			err = c.keep(filepath.Join(images, detoursImage), send)
		} else {
			c.outcome.Uses, err = c.b.ClosingUses(c.plan.Pod)
		}
		if err != nil {
			c.outcome.Warnings = append(c.outcome.Warnings, fmt.Sprintf("connections that the pod has closed may be reset before their data has arrived: %v", err))
		}
	})
}

func (c *Closing) keep(path string, send chan<- migrate.Image) error {
	h, err := c.b.Router.KeepClosing(c.plan.Pod.UID, c.plan.Epoch())
	if len(h.Detours) == 0 {
		return err
	}
	text, writeErr := json.Marshal(h.Detours)
	if writeErr = errors.Join(writeErr, os.WriteFile(path, text, 0o600)); writeErr == nil {
		c.outcome.Kept = h.Kept
		send <- migrate.Image{Name: detoursImage, Path: path}
	}
	return errors.Join(err, writeErr)
}

// Wait returns the outcome, once all work has ended.
func (c *Closing) Wait() migrate.Closing {
	c.work.Wait()
	return c.outcome
}

// ClosingUses reports whether a pod has closed connections with undelivered data, here or on a node that it has left.
func (b *Buffer) ClosingUses(p state.Pod) ([]preserve.Use, error) {
	orphans, leftBehind, err := b.Router.Orphans(p.UID)
	if p.Kubernetes != nil && errors.Is(err, route.ErrNoPod) { // it is attached only when its first move begins
		return nil, nil
	}
	if leftBehind == 0 && !slices.ContainsFunc(orphans, func(o route.Orphan) bool { return !o.Internal && o.Unacked > 0 }) {
		return nil, err
	}
	return []preserve.Use{{Kind: preserve.ClosingConnections, Who: "the pod"}}, err
}

// AddDetours sends the packets of an incoming pod's closing connections to the nodes that finish them. It must succeed before the
// pod's packets are released.
func (b *Buffer) AddDetours(p migrate.Plan) error {
	f, err := os.Open(filepath.Join(b.Node.MoveDir(p.ID), "images", detoursImage))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	all, err := route.ReadDetours(f)
	if err != nil {
		return err
	}
	return b.Router.AddDetours(p.Pod.UID, all)
}
