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
	"github.com/drover-mesh/drover/agent/internal/pipeline/source"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// capture writes a consistent copy of a pod's memory and files to dir. It returns when the copy was taken and how long the pod
// was frozen. The pod is resumed on every path. CRIU may write up to imageBytes. dumped is called when everything is written
// and the pod is still frozen, with the harms that a restore would do.
func (cp *Checkpointer) capture(
	ctx context.Context, p state.Pod, dir string, chain *Chain, imageBytes int64, dumped func([]preserve.Harm),
) (taken time.Time, paused time.Duration, err error) {
	plan := cp.Node.LocalPlan(p)
	if chain.Memory != nil {
		plan.Mode, plan.Omissions = migrate.PreCopy, chain.Memory.Omissions
	}
	if chain.Files == nil {
		chain.Files = cp.FileSync.NewPacker(p)
	}
	chain.Files.Legacy = !chain.Chunks
	if err := chain.Files.Watch(slog.LevelDebug); err != nil {
		return taken, 0, err
	}
	generation := func(pack func(context.Context, io.Writer) error) error {
		chain.Next++
		return filesync.PackToFile(ctx, filepath.Join(dir, storage.FilesDir, fmt.Sprint(chain.Next-1)), pack)
	}
	if err := os.MkdirAll(cp.Node.MoveDir(plan.ID), 0o700); err != nil {
		return taken, 0, err
	}
	running := func(ctx context.Context, w io.Writer) error {
		chain.Files.DedupRounds = 1
		return chain.Files.Pack(ctx, w, nil)
	}
	err = cp.precopy(ctx, plan, dir, chain.Memory, func() error { return generation(running) })
	if err == nil {
		err = cp.Checkpoints.Room(imageBytes) // CRIU would use up the disk's reserve
	}
	if err != nil {
		return taken, 0, errors.Join(err, cp.Source.Resume(context.WithoutCancel(ctx), plan))
	}
	dump, err := cp.Source.DumpTo(ctx, plan, filepath.Join(dir, "images"))
	if err != nil {
		return taken, 0, errors.Join(err, cp.Source.Resume(context.WithoutCancel(ctx), plan))
	}
	go func() { // only a move needs the image names
		for range dump.Images() {
			continue // the images are already in place
		}
	}()
	taken = time.Now()
	err = cp.dumpFrozen(ctx, p, dump, chain.Memory, func() error {
		defer dumped(dump.Harms())
		if chain.Memory != nil {
			if err := chain.Memory.Check(filepath.Join(dir, "images")); err != nil {
				return err
			}
		}
		return generation(chain.Files.PackFrozen)
	})
	var metadata map[string][]byte
	if err == nil && chain.Memory == nil { // checkpointctl can inspect only images that hold the memory
		metadata, err = cp.metadata(plan)
	}
	// If the pod can't be resumed now, recovery retries it.
	err = errors.Join(err, dump.Cancel(), cp.Source.ResumeAndNotify(context.WithoutCancel(ctx), plan, func() { paused = time.Since(taken) }))
	if chain.Memory != nil {
		err = errors.Join(err, chain.Memory.End())
	}
	for name, content := range metadata {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, "images", name), content, 0o600))
	}
	return taken, paused, err
}

// metadata returns the files that checkpointctl needs next to each container's images, by path within the image directory. It
// must be called before the pod resumes, which removes the dump's work directory.
func (cp *Checkpointer) metadata(p migrate.Plan) (map[string][]byte, error) {
	all := map[string][]byte{}
	for _, c := range p.Pod.Containers {
		stats, err := os.ReadFile(filepath.Join(cp.Node.MoveDir(p.ID), "dump", c.Name, checkpoint.StatsFile))
		if errors.Is(err, os.ErrNotExist) { // the container is not running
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
	// shortPass is the duration below which a pre-copy pass is the last. What changes during it is copied in the freeze.
	shortPass = 250 * time.Millisecond
	// maxPasses limits the number of pre-copy passes.
	maxPasses = 4
)

// precopy writes the files and memory of a running pod, and repeats that while the passes get shorter. This leaves little to
// copy during the freeze.
func (cp *Checkpointer) precopy(ctx context.Context, p migrate.Plan, dir string, memory *memsync.Log, files func() error) error {
	round := func() error { return nil }
	if memory != nil {
		round = func() error { return memory.Round(ctx) }
	}
	for pass, before := 0, time.Duration(math.MaxInt64); pass < maxPasses; pass++ {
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
	return round() // a short round leaves little for the final one
}

// dumpFrozen freezes a pod, dumps it, and calls final. Incoming packets are held outside the pod while CRIU reads its sockets.
func (cp *Checkpointer) dumpFrozen(ctx context.Context, p state.Pod, dump migrate.Dump, memory *memsync.Log, final func() error) error {
	cutover, err := cp.Router.Cutover(p.UID, "")
	if err != nil {
		return err
	}
	if err := cp.Router.Hold(p.UID); err != nil {
		return err
	}
	if err := cutover.AwaitAccepted(ctx, source.DrainTimeout); err != nil {
		return err
	}
	if err := cp.Freezer.Freeze(ctx, p); err != nil {
		return err
	}
	blockEgress := func() error {
		defer cp.Reach(ctx, "checkpoint.seized")
		if p.CommitsOutput() { // its output is held anyway, and clients that are just connecting must not be lost
			return cp.Router.Turn(p.UID)
		}
		return cutover.ShutEgress()
	}
	if memory == nil {
		return dump.Run(ctx, blockEgress, final)
	}
	rest, err := memory.Final(ctx)
	if err != nil {
		return err
	}
	return errors.Join(dump.Run(ctx, blockEgress, final), rest())
}
