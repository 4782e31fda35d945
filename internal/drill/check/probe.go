package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/drill/scenario"
	"github.com/drover-mesh/drover/internal/task"
)

// maxSamples bounds a probe's memory and the size of the HTML page.
const maxSamples = 4096

// Probe checks that a probe passes before the first fault and after healing, and stays within its bounds in between. A pause
// lasts from the start of an attempt to the next success.
func Probe(t Target, spec scenario.Probe) Check {
	p := &probe{target: t, spec: spec}
	p.spec.Timeout = cmp.Or(spec.Timeout, max(spec.MaxPause, lookTimeout))
	every := 100 * time.Millisecond
	switch {
	case spec.TCP != nil:
		p.try = func(ctx context.Context) error { return tryTCP(ctx, t, *spec.TCP) }
	case spec.HTTP != nil:
		p.try = func(ctx context.Context) error { return tryHTTP(ctx, t, *spec.HTTP) }
	case spec.Exec != nil:
		p.try, every = (&execProbe{target: t, spec: *spec.Exec}).try, time.Second
	case spec.Connection != nil:
		p.held = &connection{target: t, spec: *spec.Connection}
		p.try = p.held.try
	case spec.Prometheus != nil:
		p.try, every = func(ctx context.Context) error { return tryPrometheus(ctx, *spec.Prometheus) }, time.Second
		if spec.MaxFailures == nil && spec.MaxPause == 0 {
			p.spec.MaxFailures = new(0) // a threshold is meant to hold throughout
		}
	default:
		p.try = func(context.Context) error { return errors.New("the probe does not say what to test") }
	}
	p.spec.Every = cmp.Or(spec.Every, every)
	return p
}

type probe struct {
	target Target
	spec   scenario.Probe
	try    func(context.Context) error
	held   *connection // of a connection probe
	turn   sync.Mutex  // held during an attempt, and while the probe is suspended

	fail      func(error)
	stop      context.CancelFunc
	finishing chan struct{}
	done      chan struct{} // until it is closed, watch owns the fields below

	measured     report.Probe
	halvings     int // a sample stands for 2^halvings attempts
	longestPause time.Duration
	lastFailure  error
	recovered    bool // an attempt succeeded that began after Finish
}

func (p *probe) Name() string { return p.spec.Name }

func (p *probe) Start(ctx context.Context, fail func(error)) error {
	first, cancel := context.WithTimeout(ctx, max(startTimeout, p.spec.Timeout))
	defer cancel()
	if err := task.Poll(first, pollInterval, p.attempt); err != nil {
		p.held.close()
		return err
	}
	if p.held != nil {
		p.held.broken = nil // only this connection must last
	}
	var once sync.Once
	p.fail = func(err error) { once.Do(func() { fail(err) }) }
	p.finishing, p.done = make(chan struct{}), make(chan struct{})
	ctx, p.stop = context.WithCancel(ctx)
	go p.watch(ctx)
	return nil
}

func (p *probe) attempt(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, p.spec.Timeout)
	defer cancel()
	started := time.Now()
	err := p.try(ctx)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("timed out after %s: %w", report.Duration(time.Since(started)), err)
	}
	return err
}

func (p *probe) watch(ctx context.Context) {
	defer close(p.done)
	defer p.held.close()
	for p.untilSuccess(ctx); !p.recovered && p.rest(ctx); {
		p.untilSuccess(ctx)
	}
}

// untilSuccess makes attempts until one succeeds or the probe is suspended. That is one pause.
func (p *probe) untilSuccess(ctx context.Context) {
	paused := time.Now()
	defer func() { p.longestPause = max(p.longestPause, time.Since(paused)) }()
	if limit := p.spec.MaxPause; limit > 0 { // a stop condition must not wait for an attempt that hangs
		defer time.AfterFunc(limit, func() { p.fail(fmt.Errorf("no success within the maxPause of %s", limit)) }).Stop()
	}
	for p.turn.TryLock() {
		final, started := p.isFinishing(), time.Now()
		err := p.attempt(ctx)
		p.turn.Unlock()
		p.record(report.Sample{Started: started, Latency: time.Since(started), Failed: err != nil})
		if err == nil {
			p.recovered = final
			return
		}
		if ctx.Err() == nil || p.lastFailure == nil {
			p.lastFailure = err
		}
		if err := p.violation(p.target.StateLoss); err != nil && ctx.Err() == nil {
			p.fail(err)
		}
		if !p.rest(ctx) {
			return
		}
	}
}

// rest waits for the next attempt, and reports false if ctx has ended. A rare probe does not delay the verdict.
func (p *probe) rest(ctx context.Context) bool {
	select {
	case <-p.finishing:
		return task.Sleep(ctx, min(p.spec.Every, pollInterval))
	case <-time.After(p.spec.Every):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func (p *probe) isFinishing() bool {
	select {
	case <-p.finishing:
		return true
	default:
		return false
	}
}

// record counts an attempt. When the samples are full, it keeps the worse of each two.
func (p *probe) record(s report.Sample) {
	m := &p.measured
	if m.Attempts>>p.halvings == maxSamples {
		for i := range maxSamples / 2 {
			m.Samples[i] = worse(m.Samples[2*i], m.Samples[2*i+1])
		}
		m.Samples = m.Samples[:maxSamples/2]
		p.halvings++
	}
	if i := m.Attempts >> p.halvings; i < len(m.Samples) {
		m.Samples[i] = worse(m.Samples[i], s)
	} else {
		m.Samples = append(m.Samples, s)
	}
	m.Attempts++
	if s.Failed {
		m.Failures++
	}
}

func worse(a, b report.Sample) report.Sample {
	if b.Failed && !a.Failed || b.Failed == a.Failed && b.Latency > a.Latency {
		return b
	}
	return a
}

// violation returns the bound that the probe has exceeded, if any.
func (p *probe) violation(mayReconnect bool) error {
	switch {
	case p.held != nil && p.held.broken != nil && !mayReconnect:
		return p.held.broken
	case p.spec.MaxFailures != nil && p.measured.Failures > *p.spec.MaxFailures:
		return fmt.Errorf("%d of %d attempts failed, but maxFailures is %d: %w",
			p.measured.Failures, p.measured.Attempts, *p.spec.MaxFailures, p.lastFailure)
	case p.spec.MaxPause > 0 && p.longestPause >= p.spec.MaxPause:
		return fmt.Errorf("the longest pause was %s, but maxPause is %s", report.Duration(p.longestPause), p.spec.MaxPause)
	}
	return nil
}

func (p *probe) Finish(ctx context.Context) report.Check {
	defer p.stop()
	defer context.AfterFunc(ctx, p.stop)()
	if p.held != nil && p.held.spec.Expect == "" {
		task.Sleep(ctx, 3*keepAliveInterval) // without answers, only a keepalive reveals that the pod has forgotten the connection
	}
	close(p.finishing)
	<-p.done

	detail := fmt.Sprintf("%d of %d attempts failed; longest pause %s", p.measured.Failures, p.measured.Attempts, report.Duration(p.longestPause))
	excused := false
	if p.held != nil && p.held.broken != nil && p.target.StateLoss {
		pod, err := AwaitSettled(ctx, p.target)
		excused = err == nil && ReportedLoss(p.target.Pod, pod) != ""
		detail += "; reconnected after the pod had lost its state"
	}
	err := p.violation(excused)
	if !p.recovered {
		err = fmt.Errorf("did not pass after healing: %w", cmp.Or(p.lastFailure, errors.New("the drill ended first")))
	}
	p.measured.LongestPauseMS = api.Milliseconds(p.longestPause)
	result := Verdict(p.Name(), detail, err)
	result.Probe = &p.measured
	return result
}
