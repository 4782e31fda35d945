// Package wake measures how soon a sleeping Redis answers, and how much memory sleeping pods take.
package wake

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/prometheus/procfs"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/bench/internal/benchlab"
	"github.com/drover-mesh/drover/test/bench/migration"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// settle is how long an agent may take to give back what it has needed for its last dump.
const settle = 150 * time.Second

const manifest = `{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {terminationGracePeriodSeconds: 0,
  containers: [{name: redis, image: redis, command: [redis-server, --protected-mode, "no", --save, ""]}]}}`

// Options say what is measured.
type Options struct {
	Name       string // of the lab
	Executable string // drover
	Memory     int64  // bytes of random data in the Redis
	Wakes      int
	Pods       int // empty ones, whose memory is measured
}

// Spread describes some durations, in milliseconds.
type Spread struct {
	P50 float64 `json:"p50"`
	Max float64 `json:"max"`
}

// Result is what a client with one connection has seen.
type Result struct {
	Wakes      int    `json:"wakes"`
	FirstReply Spread `json:"first_reply_ms"`
	Resets     int    `json:"resets"`
	Lost       int64  `json:"lost"`
	// RoundTrip is the same request to the pod while it is awake.
	RoundTrip   Spread `json:"round_trip_ms"`
	FallAsleep  Spread `json:"fall_asleep_ms"`
	MemoryBytes int64  `json:"memory_bytes"`
	// PodsBytes is how much more memory the kernel can't reclaim with that many more sleeping Pods.
	Pods      int               `json:"pods"`
	PodsBytes int64             `json:"pods_bytes"`
	Machine   migration.Machine `json:"machine"`
}

type bench struct {
	Options
	lab    *lab.Lab
	client *api.Client
	status func(string)
}

// Run makes a lab, measures, and always takes the lab down.
func Run(ctx context.Context, o Options, status func(line string)) (r Result, err error) {
	if err := benchlab.CheckName(o.Name); err != nil {
		return r, err
	}
	b := bench{Options: o, status: status}
	if b.lab, err = lab.Up(ctx, lab.Options{Name: o.Name, Executable: o.Executable, Sites: 1}, status); err != nil {
		return r, err
	}
	defer func() {
		status("taking the lab down")
		err = errors.Join(err, b.lab.Down(context.WithoutCancel(ctx)))
	}()
	socket, err := b.lab.Socket(b.lab.Sites()[0].Name)
	if err != nil {
		return r, err
	}
	b.client = api.NewClient(socket)
	defer b.client.Close()
	if err := b.loadImage(ctx); err != nil {
		return r, err
	}
	if r, err = b.wakes(ctx); err == nil && o.Pods > 0 {
		r.PodsBytes, err = b.footprint(ctx)
	}
	r.MemoryBytes, r.Pods, r.Machine = o.Memory, o.Pods, migration.ThisMachine()
	return r, err
}

func (b bench) loadImage(ctx context.Context) error {
	path, err := workload.Image(ctx, b.status, "redis-server")
	if err != nil {
		return err
	}
	image, err := os.Open(path)
	if err != nil {
		return err
	}
	defer image.Close()
	_, err = b.client.LoadImage(ctx, api.LoadImage{Name: "redis"}, image)
	return err
}

func (b bench) wakes(ctx context.Context) (r Result, err error) {
	pod, err := b.client.RunPod(ctx, fmt.Appendf(nil, manifest, "redis"), "")
	if err != nil {
		return r, err
	}
	counter, err := workload.NewCounter(ctx, b.lab.Dialer(lab.ClientSite), net.JoinHostPort(pod.Address, "6379"))
	if err != nil {
		return r, err
	}
	if err := counter.Fill(ctx, b.Memory); err != nil {
		return r, errors.Join(err, counter.Close())
	}
	var awake, falls, replies []float64
	timed := func(all *[]float64, do func() error) {
		if begun := time.Now(); err == nil {
			err = do()
			*all = append(*all, api.Milliseconds(time.Since(begun)))
		}
	}
	for ; r.Wakes < b.Wakes && err == nil; r.Wakes++ {
		b.status(fmt.Sprintf("wake %d of %d", r.Wakes+1, b.Wakes))
		timed(&awake, counter.Once)
		timed(&falls, func() error { _, err := b.client.SleepPod(ctx, pod.Name); return err })
		err = errors.Join(err, task.Pause(ctx, time.Second))
		timed(&replies, counter.Once)
		err = errors.Join(err, task.Pause(ctx, time.Second))
	}
	if err != nil {
		return r, errors.Join(err, counter.Close())
	}
	counter.Start()
	count, err := counter.Stop(ctx)
	r.FirstReply, r.RoundTrip, r.FallAsleep, r.Resets, r.Lost = spread(replies), spread(awake), spread(falls), count.Resets, count.Lost
	return r, errors.Join(err, b.client.RemovePod(ctx, pod.Name))
}

func spread(ms []float64) Spread {
	slices.Sort(ms)
	return Spread{ms[(len(ms)-1)/2], ms[len(ms)-1]}
}

func (b bench) footprint(ctx context.Context) (int64, error) {
	before, err := b.pinned(ctx)
	for i := 0; i < b.Pods && err == nil; i++ {
		b.status(fmt.Sprintf("pod %d of %d", i+1, b.Pods))
		name := fmt.Sprint("idle-", i)
		if _, err = b.client.RunPod(ctx, fmt.Appendf(nil, manifest, name), ""); err == nil {
			_, err = b.client.SleepPod(ctx, name)
		}
	}
	if err != nil {
		return 0, err
	}
	after, err := b.pinned(ctx)
	return after - before, err
}

// pinned returns the memory that the kernel can't reclaim, once the agent has settled. Locked anonymous memory counts twice.
// MemAvailable is no measure: it varies by tens of MiB on an idle machine.
func (b bench) pinned(ctx context.Context) (int64, error) {
	b.status(fmt.Sprintf("waiting %s for the agent to settle", settle))
	if err := task.Pause(ctx, settle); err != nil {
		return 0, err
	}
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, err
	}
	m, err := proc.Meminfo()
	if err != nil {
		return 0, err
	}
	var sum int64
	for _, bytes := range []*uint64{m.AnonPagesBytes, m.ShmemBytes, m.MlockedBytes, m.SUnreclaimBytes, m.PercpuBytes, m.KernelStackBytes, m.PageTablesBytes, m.VmallocUsedBytes} {
		if bytes == nil {
			return 0, errors.New("/proc/meminfo lacks a field")
		}
		sum += int64(*bytes)
	}
	return sum, nil
}
