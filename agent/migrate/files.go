package migrate

import (
	"context"
	"fmt"
	"io"
	"time"
)

// sendFiles sends what has changed in the pod's files while it runs, and returns when the target has it.
func (d *Departure) sendFiles(ctx context.Context) error {
	applied, err := d.postFiles(ctx)
	if err != nil {
		return err
	}
	return during("applying the pod's files", applied())
}

// postFiles is sendFiles that leaves the waiting to its caller.
func (d *Departure) postFiles(ctx context.Context) (applied func() error, err error) {
	var lift func() func()
	if d.memory != nil {
		lift = d.memory.Lift
	}
	d.unsentFiles.since = time.Now()
	return d.sendUpper(ctx, func(w io.Writer) error {
		return d.upper.Pack(ctx, &counted{d.pace.Over(ctx, w), &d.files.Bytes}, lift)
	})
}

// lastFiles are those that cross under the freeze.
type lastFiles struct {
	*task[func() error]
	dumped chan struct{}
}

// beginLastFiles sends them beside the dump, as far as that can be, and tells at once if that fails. The call lasts as long as life, what is
// written into it as long as ctx. The caller ends it by finishLastFiles or dropLastFiles.
func (d *Departure) beginLastFiles(life, ctx context.Context, failed func(error)) lastFiles {
	life, d.cutFiles = context.WithCancel(life)
	dumped := make(chan struct{})
	return lastFiles{dumped: dumped, task: begin(ctx, func(ctx context.Context) (func() error, error) {
		applied, err := d.sendUpper(life, func(w io.Writer) error {
			return d.upper.PackLast(ctx, &counted{d.pace.Over(ctx, w), &d.files.FrozenBytes}, dumped)
		})
		if err != nil {
			failed(err)
		}
		return applied, err
	})}
}

// dropLastFiles gives them up, also if the target takes nothing just now.
func (d *Departure) dropLastFiles(last lastFiles) {
	d.cutFiles()
	last.end()
}

// finishLastFiles sends the rest when all is dumped. It doesn't wait for the target to have applied it: Restore names it.
func (d *Departure) finishLastFiles(ctx context.Context, last lastFiles) error {
	dumped := time.Now()
	close(last.dumped)
	applied, err := last.wait(ctx)
	if err != nil {
		return err
	}
	d.listening.Go(func() {
		if applied() == nil { // or else it is the target's restore that fails
			d.files.FrozenTime = time.Since(dumped) - d.target.RTT()/2
		}
	})
	return nil
}

// sendUpper sends a generation.
func (d *Departure) sendUpper(ctx context.Context, pack func(io.Writer) error) (applied func() error, err error) {
	if applied, err = d.target.SendUpper(ctx, d.plan, d.uppers, pack); err != nil {
		return nil, fmt.Errorf("sending the pod's files: %w", err)
	}
	d.uppers++
	return applied, nil
}

// counted adds what is written to a sum.
type counted struct {
	w   io.Writer
	sum *int64
}

func (c *counted) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	*c.sum += int64(n)
	return n, err
}
