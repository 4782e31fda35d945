package migrate

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/drover-mesh/drover/state"
)

// freeze starts the downtime. The order of its calls, up to ShutEgress in final, is the one that has never reset a
// connection: packets are buffered before any socket is dumped, sockets are drained before the freeze, and after that
// the frozen pod's kernel can't answer.
func (d *Departure) freeze(ctx context.Context) error {
	err := d.replacePod(ctx) // in the modes without pre-copy
	if err != nil {
		return err
	}
	if err := d.awaitCopies(ctx, state.MemberStaged); err != nil { // pre-copy has waited already
		return err
	}
	if err := d.spendBudgets(ctx); err != nil {
		return err
	}
	if d.plan.Mode == PostCopy {
		d.postCopy = true
		if err := d.openMemory(ctx); err != nil {
			return err
		}
	}
	if err := d.prepareLossyLink(ctx); err != nil {
		return err
	}
	if err := d.target.Hurry(ctx); err != nil {
		return err
	}
	d.expedite()                 // a packet that is lost now would hold up those behind it
	if d.throttles.Swap(false) { // from here on nothing waits for the link to recover
		d.memory.Ease(false)
	}
	if d.cutover, err = d.source.Cutover(ctx, d.plan.Pod, d.plan.Target); err != nil {
		return err
	}
	d.announceClosing()
	if d.dump, err = d.source.Dump(ctx, d.plan); err != nil {
		return err
	}
	if err := d.checkFindings(); err != nil {
		return err
	}
	d.images = begin(ctx, d.sendImages) // the first images exist while the pod still runs; the target starts CRIU from them
	if err := d.awaitReady(ctx); err != nil {
		return err
	}
	if err := d.awaitFreeze(ctx); err != nil {
		return err
	}
	if err := d.trail(ctx); err != nil {
		return err
	}
	if err := d.cutover.FinishHandshakes(ctx); err != nil {
		return err
	}
	d.expedite()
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
	if !d.throttledSince.IsZero() {
		d.throttled = time.Since(d.throttledSince)
	}
	d.scanned = make(chan struct{})
	d.rest = begin(ctx, d.sendRest)
	return nil
}

// awaitReady lets the pod keep running until CRIU has started at the target. In post-copy no round catches up with what
// the pod writes meanwhile, so there it only waits for a target that may have to arm the move.
func (d *Departure) awaitReady(ctx context.Context) error {
	d.readying = begin(ctx, func(ctx context.Context) (any, error) { return nil, d.target.Ready(ctx, d.plan) })
	runtime.GC() // or else a collection would compete with CRIU in the pause
	if d.postCopy && !d.plan.Armable {
		return nil
	}
	_, err := d.readying.wait(ctx)
	return err
}

// sendRest sends the memory that is left at the freeze, in parallel with the dump. It closes d.scanned when CRIU may
// change that memory.
func (d *Departure) sendRest(ctx context.Context) (*Sum, error) {
	if d.memory == nil {
		close(d.scanned)
		return nil, nil
	}
	sum, err := d.sendLast(ctx, func() { close(d.scanned) })
	if err == nil {
		err = d.pages.Close()
	}
	return &sum, during("sending the rest of the memory", err)
}

// sendLast sends the pages that are left at the freeze or, in post-copy, a list of them. See Memory.Final for scanned.
func (d *Departure) sendLast(ctx context.Context, scanned func()) (Sum, error) {
	if !d.postCopy {
		return d.memory.Final(ctx, scanned)
	}
	sum, left, err := d.memory.Absent(ctx, scanned)
	d.left.Store(left)
	return sum, err
}

// final sends the remaining memory, each image as soon as it is complete, and the last file changes. It doesn't wait
// for CRIU to detach from the pod, which stays frozen; thawing or retiring the pod waits for that.
func (d *Departure) final(ctx context.Context) error {
	manifest, err := d.dumpAndSend(ctx)
	if err != nil {
		return err
	}
	d.noteClosing()
	manifest.Uppers = d.uppers
	if d.moveCtx.Err() != nil { // last chance: after this the target continues by itself
		return d.whyEnded()
	}
	if d.manifest = manifest; d.plan.Armable { // the machine notes the hand-over first
		return nil
	}
	return d.handOver(ctx)
}

func (d *Departure) dumpAndSend(lifetime context.Context) (m Manifest, err error) {
	ctx, cancel := context.WithCancelCause(lifetime)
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
		if err := d.runDump(lifetime, ctx, cancel, done); err != nil {
			cancel(err)
			d.Log.Warn("could not dump a pod", "move", d.plan.ID, "err", err)
		}
		done()
	})
	<-packed
	<-paged
	if <-sent; ctx.Err() != nil {
		return Manifest{}, context.Cause(ctx) // the first of the three to fail
	}
	return m, nil
}

// runDump has CRIU dump the pod. CRIU seizes the processes during the last scan of their memory, and waits for that
// scan before it changes any. packed is called when everything but the images has been sent. ctx ends when final
// returns or fail is called; lifetime ends later.
func (d *Departure) runDump(lifetime, ctx context.Context, fail func(error), packed func()) error {
	run, stop := context.WithCancel(lifetime)
	defer stop()
	var all atomic.Bool
	defer context.AfterFunc(ctx, func() {
		if !all.Load() { // something else failed
			stop()
		}
	})()
	files := d.beginLastFiles(lifetime, ctx, fail)
	err := d.dump.Run(run, func() error {
		d.drillPoint(ctx, seized)
		if err := d.cutover.ShutEgress(); err != nil {
			return err
		}
		select {
		case <-d.scanned:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}, func() error {
		d.drillPoint(ctx, dumped)
		if _, err := d.findings(); err != nil { // only a frozen pod can't open another database
			return err
		}
		if err := d.finishLastFiles(ctx, files); err != nil {
			return err
		}
		all.Store(true)
		packed()
		return nil
	})
	if !all.Load() {
		fail(err) // record the cause before the cancelled file transfer reports its own error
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
