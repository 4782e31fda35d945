package drilllab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/drill"
	"github.com/drover-mesh/drover/internal/units"
)

// leakOvertime is how long a leak that has fallen behind, on a busy machine, may continue towards the OOM kill.
const leakOvertime = 40 * time.Second

// siteMemory is the memory cgroup of a site.
type siteMemory struct{ dir, limitFile, unlimited, swapFile string }

func (m *Mesh) siteMemory(site string) siteMemory {
	v1 := filepath.Join("/sys/fs/cgroup/memory", m.Cgroup(), site)
	if _, err := os.Stat(v1); err == nil {
		return siteMemory{v1, "memory.limit_in_bytes", "-1", "memory.swappiness"}
	}
	return siteMemory{filepath.Join("/sys/fs/cgroup", m.Cgroup(), site), "memory.max", "max", "memory.swap.max"}
}

func (s siteMemory) set(file, value string) error {
	return os.WriteFile(filepath.Join(s.dir, file), []byte(value), 0)
}

// exposePods makes the site's pods the OOM killer's first choice, as Kubernetes does with pods that request nothing.
func (s siteMemory) exposePods() {
	files, _ := filepath.Glob(filepath.Join(s.dir, "pods/*/*/cgroup.procs")) // the pattern is valid
	for _, file := range files {
		pids, _ := os.ReadFile(file) // a container or process may exit at any time
		for pid := range strings.FieldsSeq(string(pids)) {
			_ = os.WriteFile(filepath.Join("/proc", pid, "oom_score_adj"), []byte("1000"), 0)
		}
	}
}

// leak limits a site's memory, and runs a process there that would take all of it by the fault's end. The site needs some
// memory too, so the OOM kill comes earlier.
func (m *Mesh) leak(ctx context.Context, f *droverv1.Fault) (drill.Heal, error) {
	site := m.siteMemory(f.GetNode())
	if err := site.set(site.limitFile, strconv.FormatUint(f.GetMemoryBytes(), 10)); err != nil {
		return nil, fmt.Errorf("limiting the memory of %s: %w", f.GetNode(), err)
	}
	_ = site.set(site.swapFile, "0") // the kernel may have no swap
	site.exposePods()

	// The read end stays open here too: a write after the OOM kill would raise SIGPIPE, which stops the drill.
	r, w, err := os.Pipe()
	ctx, stop := context.WithCancel(ctx)
	cmd := m.Exec(ctx, f.GetNode(), "tail") // it keeps a line in memory until the line ends
	if cmd.Stdin = r; err == nil {
		err = cmd.Start()
	}
	if err != nil {
		stop()
		return nil, errors.Join(fmt.Errorf("starting the leak: %w", err), w.Close(), r.Close(), site.set(site.limitFile, site.unlimited))
	}
	input := &trickle{began: time.Now(), total: int64(f.GetMemoryBytes()), over: f.GetDuration().AsDuration()}
	var lasted time.Duration
	var running sync.WaitGroup
	running.Go(func() { _, _ = io.Copy(w, input) }) // it fails when w is closed
	running.Go(func() {
		_, _ = cmd.Wait(), w.Close() // only the exit code matters
		lasted = time.Since(input.began).Round(time.Second)
	})
	return func(context.Context) (bool, string, error) {
		defer stop()
		defer time.AfterFunc(leakOvertime, stop).Stop() // a drill that stops early has canceled ctx
		running.Wait()
		detail := fmt.Sprintf("leaked %s in %s", units.Size(input.sent), lasted)
		if cmd.ProcessState.ExitCode() == 128+9 {
			detail += ", until the OOM kill"
		}
		return input.sent > 1<<20, detail, errors.Join(r.Close(), site.set(site.limitFile, site.unlimited))
	}, nil
}

// trickle yields total zero bytes, evenly over a time.
type trickle struct {
	began       time.Time
	over        time.Duration
	total, sent int64
}

func (t *trickle) Read(p []byte) (int, error) {
	if t.sent >= t.total {
		return 0, io.EOF
	}
	time.Sleep(time.Until(t.began.Add(time.Duration(float64(t.over) * float64(t.sent) / float64(t.total)))))
	clear(p)
	t.sent += int64(len(p))
	return len(p), nil
}
