package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/drover-mesh/drover/internal/task"
)

// lifeReport is build/life.json.
type lifeReport struct {
	Seed       uint64 `json:"seed"`
	Steps      int    `json:"steps"`
	LostAck    int    `json:"lost_ack"`
	TwoRunning int    `json:"two_running"`
	Stuck      int    `json:"stuck"`
	Leaks      int    `json:"leaks"`
}

// An edge is a mesh in use, where operations meet faults.
type edge struct {
	*ground
	rand    *rand.Rand // only the goroutine of live draws, so a seed always gives the same steps
	scratch string     // a directory that all sites see
	wanted  shop
	hosts   map[string]string // the pods' nodes after the last round
	writers []*writer

	mu     sync.Mutex
	report lifeReport
}

// A step is an operation or a fault. Its error is only printed: under faults, any command may fail.
type step struct {
	name string
	do   func(context.Context) error
	// then runs once the mesh is whole again. It may be nil.
	then func(context.Context) error
}

// recoverWithin allows for a restart's back-off, and for a move that waits for its target.
const recoverWithin = 4 * time.Minute

// live runs rounds of overlapping steps, and checks the mesh after each. It stops at the first finding.
func live(ctx context.Context, g *ground, o options) (err error) {
	e := &edge{ground: g, rand: rand.New(rand.NewPCG(o.seed, 0)), wanted: shop{replicas: 1}, hosts: map[string]string{}, report: lifeReport{Seed: o.seed}}
	if err := e.checkKinds(o.only); err != nil {
		return err
	}
	if e.scratch, err = os.MkdirTemp("", "drover-life-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(e.scratch)) }()
	if err := e.open(ctx); err != nil {
		return fmt.Errorf("starting the workloads: %w", err)
	}
	watching, stop := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	watchers.Go(func() { e.watchCopies(watching) })
	for _, w := range e.writers {
		watchers.Go(func() { w.run(watching) })
	}
	for e.report.Steps < o.life && e.findings() == 0 && ctx.Err() == nil {
		steps := e.draw(o.only)
		e.round(ctx, steps[:min(len(steps), o.life-e.report.Steps)])
	}
	stop()
	watchers.Wait()
	if e.findings() == 0 && ctx.Err() == nil {
		e.found(&e.report.Leaks, "left behind", e.close(ctx))
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return e.finish(ctx, o)
}

func (e *edge) finish(ctx context.Context, o options) error {
	text, err := json.Marshal(e.report)
	if err == nil && o.report != "" {
		err = os.WriteFile(o.report, append(text, '\n'), 0o600)
	}
	if e.findings() > 0 {
		for _, command := range []string{"events --limit 40", "pod ls -o wide", "volume ls", "status"} {
			out, _ := e.command(ctx, e.server(), command)
			fmt.Fprintln(e.out, out)
		}
		e.keepLogs(o.logs, result{Name: fmt.Sprint("seed-", o.seed)})
		err = errors.Join(err, errFound)
	}
	fmt.Fprintf(e.out, "%s\n", text)
	return err
}

func (e *edge) round(ctx context.Context, steps []step) {
	var running sync.WaitGroup
	for _, s := range steps {
		e.report.Steps++
		n, delay := e.report.Steps, time.Duration(e.rand.IntN(2500))*time.Millisecond
		fmt.Fprintf(e.out, "%4d  %s +%.1fs  %s\n", n, time.Now().Format(time.TimeOnly), delay.Seconds(), s.name)
		running.Go(func() {
			if err := errors.Join(task.Pause(ctx, delay), s.do(ctx)); err != nil {
				fmt.Fprintf(e.out, "      step %d: %.200s\n", n, strings.Join(strings.Fields(err.Error()), " "))
			}
		})
	}
	running.Wait()
	err := retry(ctx, e.whole)
	for _, s := range steps {
		if err == nil && s.then != nil {
			err = retry(ctx, s.then)
		}
	}
	if err == nil {
		err = retry(ctx, e.ready)
	}
	for _, w := range e.writers {
		if err == nil {
			err = retry(ctx, func(ctx context.Context) error { return e.audit(ctx, w) })
		}
	}
	e.found(&e.report.Stuck, "stuck after healing", err)
}

// retry waits until something works again.
func retry(ctx context.Context, try func(context.Context) error) error {
	return until(ctx, recoverWithin, func(ctx context.Context) error {
		err := try(ctx)
		if err != nil {
			_ = task.Pause(ctx, time.Second) // until notices the end of ctx
		}
		return err
	})
}

// found counts an error as a broken promise.
func (e *edge) found(counter *int, what string, err error) {
	if err == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	*counter++
	fmt.Fprintf(e.out, "FOUND %s: %v\n", what, err)
}

func (e *edge) findings() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.report.LostAck + e.report.TwoRunning + e.report.Stuck + e.report.Leaks
}

// command runs drover at a site, and returns all that it prints.
func (e *edge) command(ctx context.Context, site, line string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 90*time.Second)
	defer cancel()
	out, err := e.Exec(ctx, site, append([]string{e.drover}, strings.Fields(line)...)...).CombinedOutput()
	if out = bytes.TrimSpace(out); err != nil {
		err = fmt.Errorf("%w: %s", err, out[max(bytes.LastIndex(out, []byte("drover: ")), 0):])
	}
	return string(out), err
}

// admin runs commands on a server, until one fails.
func (e *edge) admin(ctx context.Context, lines ...string) error {
	for _, line := range lines {
		if _, err := e.command(ctx, e.server(), line); err != nil {
			return err
		}
	}
	return nil
}
