package migrate

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// freeze begins the downtime. The order of what follows, up to ShutEgress in final, is the one in which no
// connection was ever reset: the hold stands before a socket is read, sockets are drained before the freeze,
// and the kernel of the frozen pod can't answer from then on.
func (d *Departure) freeze(ctx context.Context) error {
	var err error
	if d.plan.Mode == PostCopy {
		d.behind = true
		if err := d.openMemory(ctx); err != nil {
			return err
		}
	}
	if err := d.target.Hurry(ctx); err != nil {
		return err
	}
	if d.throttles.Swap(false) { // from here on nothing waits for the link
		d.memory.Ease(false)
	}
	if d.cutover, err = d.source.Cutover(ctx, d.plan.Pod, d.plan.Target); err != nil {
		return err
	}
	if d.dump, err = d.source.Dump(ctx, d.plan); err != nil {
		return err
	}
	d.images = begin(ctx, d.sendImages) // the first are there while the pod still runs: by them the target starts CRIU
	if err := d.awaitReady(ctx); err != nil {
		return err
	}
	if err := d.trail(ctx); err != nil {
		return err
	}
	if err := d.cutover.FinishHandshakes(ctx); err != nil {
		return err
	}
	d.sentFrozen = d.target.Sent()
	d.frozen = time.Now()
	if err := d.cutover.Divert(); err != nil {
		return err
	}
	if err := d.cutover.Drain(ctx); err != nil {
		return err
	}
	if err := d.source.Freeze(ctx, d.plan.Pod); err != nil {
		return err
	}
	if !d.slowed.IsZero() {
		d.throttled = time.Since(d.slowed)
	}
	d.looked = make(chan struct{})
	d.rest = begin(ctx, d.sendRest)
	return nil
}

// awaitReady lets the pod run on until CRIU has started at the target. Not one whose memory follows it: no round would catch up with what it writes meanwhile.
func (d *Departure) awaitReady(ctx context.Context) error {
	d.readying = begin(ctx, func(ctx context.Context) (any, error) { return nil, d.target.Ready(ctx, d.plan) })
	if d.behind {
		return nil
	}
	_, err := d.readying.wait(ctx)
	return err
}

// sendRest sends what is left of the memory when the pod is frozen, beside the dump. d.looked is closed when CRIU may change that memory.
func (d *Departure) sendRest(ctx context.Context) (*Sum, error) {
	if d.memory == nil {
		close(d.looked)
		return nil, nil
	}
	sum, err := d.sendLast(ctx, func() { close(d.looked) })
	if err == nil {
		err = d.pages.Close()
	}
	return &sum, during("sending the rest of the memory", err)
}

// sendLast sends what is left when the pod is frozen, or a list of that. See Memory for looked.
func (d *Departure) sendLast(ctx context.Context, looked func()) (Sum, error) {
	if !d.behind {
		return d.memory.Final(ctx, looked)
	}
	sum, left, err := d.memory.Absent(ctx, looked)
	d.left.Store(left)
	return sum, err
}

// final sends the rest of the memory, each image as soon as it is whole, and what changed in the pod's
// files. It doesn't wait until CRIU has let go of the pod, which stays frozen: who thaws or retires it does.
func (d *Departure) final(ctx context.Context) error {
	manifest, err := d.dumpAndSend(ctx)
	if err != nil {
		return err
	}
	d.frozenBytes = d.target.Sent() - d.sentFrozen
	manifest.Uppers = d.uppers
	if d.asked.Err() != nil { // from here on the target goes on by itself
		return d.whyEnded()
	}
	d.milestones, err = d.target.Restore(ctx, d.plan, manifest)
	if err == nil {
		d.listening.Go(d.listen)
	}
	return err
}

func (d *Departure) dumpAndSend(life context.Context) (m Manifest, err error) {
	ctx, cancel := context.WithCancelCause(life)
	defer cancel(nil)
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		var err error
		if m.Images, err = d.images.wait(ctx); err != nil {
			cancel(err)
		}
	}()
	paged := make(chan struct{})
	go func() {
		defer close(paged)
		var err error
		if m.Pages, err = d.rest.wait(ctx); err != nil {
			cancel(err)
		}
	}()
	packed := make(chan struct{})
	d.dumping.Go(func() {
		done := sync.OnceFunc(func() { close(packed) })
		if err := d.runDump(life, ctx, cancel, done); err != nil {
			cancel(err)
			d.Log.Warn("dumping a pod", "move", d.plan.ID, "err", err)
		}
		done()
	})
	<-packed
	<-paged
	if <-sent; ctx.Err() != nil {
		return Manifest{}, context.Cause(ctx) // of the three the one that failed first
	}
	return m, nil
}

// runDump has CRIU dump the pod: it seizes the processes beside the last look at their memory, and waits for that before it changes any. packed is called when all of it was sent that isn't an
// image. ctx ends when final does, or by fail; life later.
func (d *Departure) runDump(life, ctx context.Context, fail func(error), packed func()) error {
	run, stop := context.WithCancel(life)
	defer stop()
	var all atomic.Bool
	defer context.AfterFunc(ctx, func() {
		if !all.Load() { // something else has failed
			stop()
		}
	})()
	files := d.beginLastFiles(life, ctx, fail)
	err := d.dump.Run(run, func() error {
		d.pass(ctx, seized)
		if err := d.cutover.ShutEgress(); err != nil {
			return err
		}
		select {
		case <-d.looked:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}, func() error {
		d.pass(ctx, dumped)
		if err := d.finishLastFiles(ctx, files); err != nil {
			return err
		}
		all.Store(true)
		packed()
		return nil
	})
	if !all.Load() {
		fail(err) // the cause, before the end of the files can pass for it
		d.dropLastFiles(files)
	}
	return err
}

func (d *Departure) sendImages(ctx context.Context) (files []File, err error) {
	w, err := d.target.SendImages(ctx, d.plan)
	if err != nil {
		return nil, fmt.Errorf("opening the stream of images: %w", err)
	}
	defer func() {
		if closed := w.Close(); err == nil {
			err = closed
		}
	}()
	write := d.source.Image
	if d.memory != nil {
		write = d.memory.Image
	}
	for all := d.dump.Images(); ; {
		select {
		case i, more := <-all:
			if !more {
				return files, nil
			}
			f, err := w.Send(ctx, i.Name, func(w io.Writer) (File, error) { return write(ctx, i, d.pace.Over(ctx, w)) })
			if err != nil {
				return nil, fmt.Errorf("sending image %s: %w", i.Name, err)
			}
			files = append(files, f)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
