package migrate

import (
	"context"
	"fmt"
	"io"
	"time"
)

// sendFiles sends the changes to the running pod's files, and waits until the target has applied them.
func (d *Departure) sendFiles(ctx context.Context) error {
	before := d.files.Bytes
	applied, err := d.postFiles(ctx)
	if err != nil {
		return err
	}
	if err := applied(); err != nil {
		return during("applying the pod's files", err)
	}
	// The time before the first byte is the disk's, and a frozen pod does not wait for a sync.
	if sent, took := d.files.Bytes-before, time.Since(d.filesBegan); sent >= enoughForRate && took > 0 {
		d.filesRate = max(d.filesRate, float64(sent)/took.Seconds())
	}
	return nil
}

// enoughForRate is the least that shows a link's rate. A rate limiter may pass a smaller generation in one burst.
const enoughForRate = 256 << 10

// postFiles is like sendFiles, but leaves the waiting to the caller.
func (d *Departure) postFiles(ctx context.Context) (applied func() error, err error) {
	var lift func() func()
	if d.memory != nil {
		lift = d.memory.Lift
	}
	d.unsentFiles.since = time.Now()
	return d.sendUpper(ctx, func(w io.Writer) error {
		out := &counted{w: d.pace.Over(ctx, w), sum: &d.files.Bytes}
		defer func() { d.filesBegan = out.first }()
		return d.upper.Pack(ctx, out, lift)
	})
}

// lastFiles is the file transfer that runs while the pod is frozen.
type lastFiles struct {
	*task[func() error]
	dumped chan struct{}
}

// beginLastFiles starts sending the last file changes, in parallel with the dump where possible, and calls failed at
// once on an error. lifetime bounds the call, and ctx the writing of its data. The caller must end it with
// finishLastFiles or dropLastFiles.
func (d *Departure) beginLastFiles(lifetime, ctx context.Context, failed func(error)) lastFiles {
	lifetime, d.cancelFiles = context.WithCancel(lifetime)
	dumped := make(chan struct{})
	return lastFiles{dumped: dumped, task: begin(ctx, func(ctx context.Context) (func() error, error) {
		applied, err := d.sendUpper(lifetime, func(w io.Writer) error {
			return d.upper.PackLast(ctx, &counted{w: d.pace.Over(ctx, w), sum: &d.files.FrozenBytes}, dumped)
		})
		if err != nil {
			failed(err)
		}
		return applied, err
	})}
}

// dropLastFiles cancels the transfer, even if the target is not reading.
func (d *Departure) dropLastFiles(last lastFiles) {
	d.cancelFiles()
	last.end()
}

// finishLastFiles sends the rest once the dump is complete. It doesn't wait for the target to apply it, because the
// manifest passed to Restore counts this generation.
func (d *Departure) finishLastFiles(ctx context.Context, last lastFiles) error {
	dumped := time.Now()
	close(last.dumped)
	applied, err := last.wait(ctx)
	if err != nil {
		return err
	}
	d.listening.Go(func() {
		if applied() == nil { // on an error the target's restore fails
			d.files.FrozenTime = time.Since(dumped) - d.target.RTT()/2
		}
	})
	return nil
}

// sendUpper sends one generation of the writable layer.
func (d *Departure) sendUpper(ctx context.Context, pack func(io.Writer) error) (applied func() error, err error) {
	if applied, err = d.target.SendUpper(ctx, d.plan, d.uppers, pack); err != nil {
		return nil, fmt.Errorf("sending the pod's files: %w", err)
	}
	d.uppers++
	return applied, nil
}

// counted adds the number of bytes written to a total.
type counted struct {
	w     io.Writer
	sum   *int64
	first time.Time // of the first write
}

func (c *counted) Write(b []byte) (int, error) {
	if c.first.IsZero() {
		c.first = time.Now()
	}
	n, err := c.w.Write(b)
	*c.sum += int64(n)
	return n, err
}
