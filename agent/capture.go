package agent

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// captureID names the capture of a pod, where moves have theirs: as long as there is a directory of that name, the pod may be frozen
// for it. There is one at a time, of who has claimed the pod.
func captureID(uid string) string { return "capture-" + uid }

// goingNowhere is the plan of a pod that is captured.
func (h *host) goingNowhere(s state.Pod) migrate.Plan {
	return migrate.Plan{ID: captureID(s.UID), Pod: s, Source: h.node, Target: h.node, Mode: migrate.StopCopy}
}

// checkpoint makes a checkpoint of a pod of this node, which goes on as if nothing had been. After an error l is of no use any more.
func (p *pods) checkpoint(ctx context.Context, s state.Pod, c checkpoint.Checkpoint, l *lineage) (checkpoint.Checkpoint, error) {
	what := "making a checkpoint of pod " + s.Name
	s, err := p.hold(what, s)
	if err != nil {
		return c, err
	}
	p.keepFor(capture, s.UID)
	goOn := p.probes.pause(s.UID)
	free := sync.OnceFunc(func() { goOn(); p.give(s.UID) })
	defer free()
	src := source{p.host}
	facts, err := src.Facts(ctx, s)
	if err != nil {
		return c, api.Errorf(api.FailedPrecondition, what, "%w", err)
	}
	if len(facts.Refusals) > 0 {
		e := api.Errorf(api.FailedPrecondition, what, "it can't be restored from one")
		e.Refusals = refusalsOf(facts.Refusals)
		return c, e
	}
	if c.Needs, err = json.Marshal(facts); err != nil {
		return c, err
	}
	if !c.Standby { // which is here only until it is sent, and which a pod that runs must not go without
		if err := p.withinLimit(ctx, l.room(facts), "the checkpoint"); err != nil {
			return c, checkpointError(what, err)
		}
	}
	draft, err := p.checkpoints.Draft(c.Name, l.room(facts))
	if err != nil {
		return c, checkpointError(what, err)
	}
	c.Pod, c.Node = s, p.node
	c.Since = l.last.Name
	if err = os.Mkdir(filepath.Join(draft.Dir, filesDir), 0o700); err == nil {
		c.Taken, c.Paused, err = src.capture(ctx, s, draft.Dir, l, l.images(facts), func() { p.reach(ctx, "checkpoint.dumped") })
	}
	if err == nil && l.memory != nil {
		c.Pages, err = json.Marshal(l.memory.sum)
	}
	free()
	if err == nil && c.Standby {
		c.Trees, err = json.Marshal(l.files.fingerprints())
	}
	if err == nil {
		c, err = draft.Commit(ctx, c)
	}
	if err != nil {
		return c, errors.Join(fmt.Errorf("%s: %w", what, err), draft.Discard())
	}
	l.last = c
	level := slog.LevelInfo
	if c.Standby { // again and again
		level = slog.LevelDebug
	}
	p.log.Log(ctx, level, "a checkpoint was made", "pod", s.Name, "checkpoint", c.Name, "bytes", c.Size(), "paused_ms", c.Paused.Milliseconds())
	return c, nil
}

// capture writes memory and files of one moment of a pod to a directory, and says when that was and for how long the pod stood still.
// However it ends, the pod goes on. CRIU may write up to images bytes. dumped is called when all of it is written, and the pod still frozen.
func (s source) capture(ctx context.Context, p state.Pod, dir string, l *lineage, images int64, dumped func()) (taken time.Time, paused time.Duration, err error) {
	plan := s.goingNowhere(p)
	if l.memory != nil {
		plan.Mode, plan.Omissions = migrate.PreCopy, l.memory.omits
	}
	if l.files == nil {
		l.files = s.files(p)
	}
	l.files.older = !l.chunks
	if err := l.files.watch(slog.LevelDebug); err != nil {
		return taken, 0, err
	}
	generation := func(pack func(context.Context, io.Writer) error) error {
		l.next++
		return packTo(ctx, filepath.Join(dir, filesDir, fmt.Sprint(l.next-1)), pack)
	}
	if err := os.MkdirAll(s.moveDir(plan.ID), 0o700); err != nil {
		return taken, 0, err
	}
	running := func(ctx context.Context, w io.Writer) error {
		l.files.reusing = 1
		return l.files.Pack(ctx, w, nil)
	}
	err = s.ahead(ctx, plan, dir, l.memory, func() error { return generation(running) })
	if err == nil {
		err = s.checkpoints.Room(images) // CRIU doesn't look what it leaves to others
	}
	if err != nil {
		return taken, 0, errors.Join(err, s.goOn(context.WithoutCancel(ctx), plan))
	}
	dump, err := s.dumpTo(ctx, plan, filepath.Join(dir, "images"))
	if err != nil {
		return taken, 0, errors.Join(err, s.goOn(context.WithoutCancel(ctx), plan))
	}
	go func() { // those who wait for them are moves
		for range dump.Images() {
			continue // they are where they are to be
		}
	}()
	taken = time.Now()
	err = s.dumpFrozen(ctx, p, dump, l.memory, func() error {
		defer dumped()
		if l.memory != nil {
			if err := l.memory.check(filepath.Join(dir, "images")); err != nil {
				return err
			}
		}
		return generation(l.files.packDumped)
	})
	var notes map[string][]byte
	if err == nil && l.memory == nil { // else nobody can inspect the images
		notes, err = s.notes(plan)
	}
	// Should that fail, whoever recovers pods tries again.
	err = errors.Join(err, dump.Cancel(), s.goOnWith(context.WithoutCancel(ctx), plan, func() { paused = time.Since(taken) }))
	if l.memory != nil {
		err = errors.Join(err, l.memory.end())
	}
	for name, content := range notes {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, "images", name), content, 0o600))
	}
	return taken, paused, err
}

// notes are what checkpointctl shows of the containers that were dumped beside their images, by their paths among those. They go when the pod goes on.
func (s source) notes(p migrate.Plan) (map[string][]byte, error) {
	all := map[string][]byte{}
	for _, c := range p.Pod.Containers {
		stats, err := os.ReadFile(filepath.Join(s.moveDir(p.ID), "dump", c.Name, checkpoint.StatsFile))
		if errors.Is(err, os.ErrNotExist) { // it doesn't run
			continue
		}
		if err != nil {
			return nil, err
		}
		spec, err := os.ReadFile(s.runtime.ConfigFile(p.Pod.UID, c.Name))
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

// ahead writes files and memory of a pod that still runs, again and again while that gets shorter: so little is left for the freeze.
func (s source) ahead(ctx context.Context, p migrate.Plan, dir string, memory *pagedLog, files func() error) error {
	round := func() error { return nil }
	if memory != nil {
		round = func() error { return memory.round(ctx) }
	}
	for pass, before := 0, time.Duration(math.MaxInt64); pass < mostPasses; pass++ {
		begun := time.Now()
		err := files()
		if err == nil && pass == 0 && memory != nil {
			err = memory.begin(ctx, s, p, dir)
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
func (s source) dumpFrozen(ctx context.Context, p state.Pod, dump migrate.Dump, memory *pagedLog, final func() error) error {
	cut, err := s.router.Cutover(p.UID, "")
	if err != nil {
		return err
	}
	if err := s.router.Hold(p.UID); err != nil {
		return err
	}
	if err := cut.AwaitAccepted(ctx, drainFor); err != nil {
		return err
	}
	if err := s.Freeze(ctx, p); err != nil {
		return err
	}
	shut := cut.ShutEgress
	if p.CommitsOutput() { // nothing leaves it anyway, and who is just connecting to it must not be lost
		shut = func() error { return s.router.Turn(p.UID) }
	}
	if memory == nil {
		return dump.Run(ctx, shut, final)
	}
	rest, err := memory.last(ctx)
	if err != nil {
		return err
	}
	return errors.Join(dump.Run(ctx, shut, final), rest())
}

// goOn lets a captured pod go on, and have what was sent to it meanwhile. It is as idempotent as Thaw.
func (s source) goOn(ctx context.Context, p migrate.Plan) error { return s.goOnWith(ctx, p, func() {}) }

// goOnWith is goOn that says when the pod, which was frozen, runs.
func (s source) goOnWith(ctx context.Context, p migrate.Plan, runs func()) error {
	return s.letGo(ctx, p, func(*route.Cutover) error { return nil }, func(context.Context, migrate.Plan) { runs() })
}

// filesDir has the generations of a pod's files in a checkpoint, by number.
const filesDir = "files"

// generations are the numbers of those that a checkpoint has, in their order.
func generations(c checkpoint.Checkpoint) ([]int, error) {
	var all []int
	for _, f := range c.Files {
		if name, ok := strings.CutPrefix(f.Path, filesDir+"/"); ok {
			n, err := strconv.Atoi(name)
			if err != nil {
				return nil, fmt.Errorf("checkpoint %s has strange files: %w", c.Name, err)
			}
			all = append(all, n)
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("checkpoint %s has no files", c.Name)
	}
	slices.Sort(all)
	return all, nil
}

// openGeneration opens one of them.
func (h *host) openGeneration(c checkpoint.Checkpoint, n int) (*os.File, error) {
	return os.Open(filepath.Join(h.checkpoints.Dir(c.Name), filesDir, strconv.Itoa(n)))
}

// packTo writes a generation of files to a file.
func packTo(ctx context.Context, path string, pack func(context.Context, io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	w := bufio.NewWriterSize(&sparing{file: f, spare: checkpoint.Spare}, 256<<10)
	return errors.Join(pack(ctx, w), w.Flush(), f.Close())
}

// endCapture lets a pod go on that an agent before this one has frozen for a checkpoint.
func (p *pods) endCapture(ctx context.Context, s state.Pod) error {
	plan := p.goingNowhere(s)
	if _, err := os.Stat(p.moveDir(plan.ID)); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err := (source{p.host}).goOn(ctx, plan); err != nil {
		return fmt.Errorf("ending what a checkpoint had begun: %w", err)
	}
	p.log.Info("a pod goes on after a checkpoint that was interrupted", "pod", s.Name)
	return nil
}

// forgetCheckpointing removes what captures and restores of a pod have left, which is gone.
func (h *host) forgetCheckpointing(uid string) error {
	dirs, err := filepath.Glob(h.moveDir("resume-" + uid + "-*"))
	for _, dir := range append(dirs, h.moveDir(captureID(uid))) {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	return err
}

// checkpointError makes of an error of the store one that people understand.
func checkpointError(what string, err error) error {
	var over *overLimitError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &over):
		return over.told(what)
	case errors.Is(err, checkpoint.ErrNotFound):
		return api.Errorf(api.NotFound, what, "%w", err).WithCure("drover checkpoint ls shows them")
	case errors.Is(err, checkpoint.ErrExists):
		return api.Errorf(api.AlreadyExists, what, "%w", err).WithCure("choose another name with --name, or remove it with drover checkpoint rm")
	case errors.Is(err, checkpoint.ErrFull):
		return api.Errorf(api.FailedPrecondition, what, "%w", err).WithCure("remove old ones with drover checkpoint rm")
	}
	return fmt.Errorf("%s: %w", what, err)
}
