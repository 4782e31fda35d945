package checkpointer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/filesync"
	"github.com/drover-mesh/drover/agent/internal/memsync"
	"github.com/drover-mesh/drover/agent/internal/source"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// capture writes memory and files of one moment of a pod to a directory, and says when that was and for how long the pod stood still.
// However it ends, the pod goes on. CRIU may write up to images bytes. dumped is called when all of it is written, and the pod still frozen.
func (cp *Checkpointer) capture(ctx context.Context, p state.Pod, dir string, l *Chain, images int64, dumped func()) (taken time.Time, paused time.Duration, err error) {
	plan := cp.Node.LocalPlan(p)
	if l.Memory != nil {
		plan.Mode, plan.Omissions = migrate.PreCopy, l.Memory.Omissions
	}
	if l.Files == nil {
		l.Files = cp.FileSync.NewPacker(p)
	}
	l.Files.Legacy = !l.Chunks
	if err := l.Files.Watch(slog.LevelDebug); err != nil {
		return taken, 0, err
	}
	generation := func(pack func(context.Context, io.Writer) error) error {
		l.Next++
		return filesync.PackToFile(ctx, filepath.Join(dir, storage.FilesDir, fmt.Sprint(l.Next-1)), pack)
	}
	if err := os.MkdirAll(cp.Node.MoveDir(plan.ID), 0o700); err != nil {
		return taken, 0, err
	}
	running := func(ctx context.Context, w io.Writer) error {
		l.Files.DedupRounds = 1
		return l.Files.Pack(ctx, w, nil)
	}
	err = cp.precopy(ctx, plan, dir, l.Memory, func() error { return generation(running) })
	if err == nil {
		err = cp.Checkpoints.Room(images) // CRIU doesn't look what it leaves to others
	}
	if err != nil {
		return taken, 0, errors.Join(err, cp.Source.Resume(context.WithoutCancel(ctx), plan))
	}
	dump, err := cp.Source.DumpTo(ctx, plan, filepath.Join(dir, "images"))
	if err != nil {
		return taken, 0, errors.Join(err, cp.Source.Resume(context.WithoutCancel(ctx), plan))
	}
	go func() { // those who wait for them are moves
		for range dump.Images() {
			continue // they are where they are to be
		}
	}()
	taken = time.Now()
	err = cp.dumpFrozen(ctx, p, dump, l.Memory, func() error {
		defer dumped()
		if l.Memory != nil {
			if err := l.Memory.Check(filepath.Join(dir, "images")); err != nil {
				return err
			}
		}
		return generation(l.Files.PackFrozen)
	})
	var notes map[string][]byte
	if err == nil && l.Memory == nil { // else nobody can inspect the images
		notes, err = cp.notes(plan)
	}
	// Should that fail, whoever recovers pods tries again.
	err = errors.Join(err, dump.Cancel(), cp.Source.ResumeAndNotify(context.WithoutCancel(ctx), plan, func() { paused = time.Since(taken) }))
	if l.Memory != nil {
		err = errors.Join(err, l.Memory.End())
	}
	for name, content := range notes {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, "images", name), content, 0o600))
	}
	return taken, paused, err
}

// notes are what checkpointctl shows of the containers that were dumped beside their images, by their paths among those. They go when the pod goes on.
func (cp *Checkpointer) notes(p migrate.Plan) (map[string][]byte, error) {
	all := map[string][]byte{}
	for _, c := range p.Pod.Containers {
		stats, err := os.ReadFile(filepath.Join(cp.Node.MoveDir(p.ID), "dump", c.Name, checkpoint.StatsFile))
		if errors.Is(err, os.ErrNotExist) { // it doesn't run
			continue
		}
		if err != nil {
			return nil, err
		}
		spec, err := os.ReadFile(cp.Driver.ConfigFile(p.Pod.UID, c.Name))
		if err != nil {
			return nil, err
		}
		all[filepath.Join(c.Name, checkpoint.StatsFile)], all[filepath.Join(c.Name, checkpoint.SpecFile)] = stats, spec
	}
	return all, nil
}

const (
	// shortPass is for how long files and memory may take for the freeze to follow: what is written meanwhile is left for that.
	shortPass = 250 * time.Millisecond
	// mostPasses bounds those before it.
	mostPasses = 4
)

// precopy writes files and memory of a pod that still runs, again and again while that gets shorter: so little is left for the freeze.
func (cp *Checkpointer) precopy(ctx context.Context, p migrate.Plan, dir string, memory *memsync.Log, files func() error) error {
	round := func() error { return nil }
	if memory != nil {
		round = func() error { return memory.Round(ctx) }
	}
	for pass, before := 0, time.Duration(math.MaxInt64); pass < mostPasses; pass++ {
		begun := time.Now()
		err := files()
		if err == nil && pass == 0 && memory != nil {
			err = memory.Begin(ctx, cp.MemSync, p, dir)
		}
		if err == nil {
			err = round()
		}
		if err != nil {
			return err
		}
		took := time.Since(begun)
		if took < shortPass || took > before/3*2 {
			break
		}
		before = took
	}
	return round() // it is short, and so is what the last will find
}

// dumpFrozen freezes a pod and dumps it; then comes final. What is sent to the pod waits outside of it, since CRIU reads its sockets.
func (cp *Checkpointer) dumpFrozen(ctx context.Context, p state.Pod, dump migrate.Dump, memory *memsync.Log, final func() error) error {
	cut, err := cp.Router.Cutover(p.UID, "")
	if err != nil {
		return err
	}
	if err := cp.Router.Hold(p.UID); err != nil {
		return err
	}
	if err := cut.AwaitAccepted(ctx, source.DrainTimeout); err != nil {
		return err
	}
	if err := cp.Freezer.Freeze(ctx, p); err != nil {
		return err
	}
	shut := cut.ShutEgress
	if p.CommitsOutput() { // nothing leaves it anyway, and who is just connecting to it must not be lost
		shut = func() error { return cp.Router.Turn(p.UID) }
	}
	if memory == nil {
		return dump.Run(ctx, shut, final)
	}
	rest, err := memory.Final(ctx)
	if err != nil {
		return err
	}
	return errors.Join(dump.Run(ctx, shut, final), rest())
}
