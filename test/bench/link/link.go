// Package link measures how much of an emulated link drover's transport fills, beside plain TCP with BBR.
package link

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/test/wan"
)

// Options configure a run.
type Options struct {
	Conditions wan.Conditions
	Duration   time.Duration // of each transfer
	Seed       uint64
	BlockTCP   bool   // the target drops packets to drover's TCP port
	Compete    string // congestion control of a TCP flow that runs beside each transfer, or ""
	Log        *slog.Logger
}

// Validate reports an option that is out of range.
func (o Options) Validate() error {
	if o.Duration < time.Second || o.Duration > time.Hour || o.Duration%time.Second != 0 {
		return fmt.Errorf("duration %v: want whole seconds, from 1s to 1h", o.Duration)
	}
	if !slices.Contains([]string{"", "bbr", "cubic"}, o.Compete) {
		return fmt.Errorf("competing flow %q: want bbr or cubic", o.Compete)
	}
	return o.Conditions.Validate()
}

// Result is what a run measured. Its JSON names are stable. Rates count the payload that the target has read, over the whole
// duration: the handshake and slow start are included.
type Result struct {
	DroverMbit    float64        `json:"drover_mbit"`
	TCPBBRMbit    float64        `json:"tcp_bbr_mbit"`
	ControlP99MS  float64        `json:"control_p99_ms"` // during drover's transfer
	ControlP50MS  float64        `json:"control_p50_ms"`
	ControlIdleMS float64        `json:"control_idle_ms"` // the median before it
	EstimateMbit  float64        `json:"estimate_mbit"`   // the transport's own figure at the end, or 0
	TCPLaneBytes  int64          `json:"tcp_lane_bytes"`  // IP bytes that reached drover's TCP port
	DurationS     float64        `json:"duration_s"`
	WAN           wan.Conditions `json:"wan"`
	Drover        Transfer       `json:"drover"`
	TCPBBR        Transfer       `json:"tcp_bbr"`
}

// Transfer has the details of one transfer. The figures of the wire cover all that the source sent, also for a competing flow.
type Transfer struct {
	Bytes            int64     `json:"bytes"`
	WireBytes        int64     `json:"wire_bytes"`
	LostPackets      uint64    `json:"lost_packets"`
	OverflowPackets  uint64    `json:"overflow_packets"`
	CompetitorMbit   float64   `json:"competitor_mbit"`
	CompetitorShare  float64   `json:"competitor_share"` // of both flows' payload, from 0 to 1
	MbitBySecond     []float64 `json:"mbit_by_second"`
	WireMbitBySecond []float64 `json:"wire_mbit_by_second"`
}

// Run measures TCP and then drover, each on a new link with the same seed. The process must be [Isolated].
func Run(ctx context.Context, o Options) (Result, error) {
	if err := o.Validate(); err != nil {
		return Result{}, err
	}
	r := Result{WAN: o.Conditions, DurationS: o.Duration.Seconds()}
	for _, measure := range []func(context.Context, *network, Options) error{r.measureTCP, r.measureDrover} {
		n, err := newNetwork(o.Conditions, o.Seed, o.Log)
		if err != nil {
			return Result{}, err
		}
		if err := errors.Join(measure(ctx, n, o), n.Close()); err != nil {
			return Result{}, err
		}
	}
	return r, nil
}

func (r *Result) measureTCP(ctx context.Context, n *network, o Options) (err error) {
	if r.TCPBBR, err = saturate(ctx, n, o, n.tcp("bbr")); err != nil {
		return fmt.Errorf("measuring TCP: %w", err)
	}
	r.TCPBBRMbit = mbit(r.TCPBBR.Bytes, o.Duration)
	return nil
}

func (r *Result) measureDrover(ctx context.Context, n *network, o Options) error {
	if o.BlockTCP {
		if err := n.blockTCP(); err != nil {
			return err
		}
	}
	p, err := startNodes(n, 0, o.Log)
	if err != nil {
		return err
	}
	defer p.Close()
	if err := p.request(ctx); err != nil {
		return fmt.Errorf("connecting over the emulated link: %w", err)
	}
	idle, err := p.probe(ctx, time.Second/2)
	if err != nil {
		return err
	}
	var busy []time.Duration
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() (err error) { busy, err = p.probe(ctx, o.Duration); return err })
	group.Go(func() (err error) { r.Drover, err = saturate(ctx, n, o, p.transfer); return err })
	if err := group.Wait(); err != nil {
		return fmt.Errorf("measuring drover: %w", err)
	}
	r.DroverMbit, r.EstimateMbit = mbit(r.Drover.Bytes, o.Duration), mbit(int64(p.source.Rate(target)), time.Second)
	r.ControlIdleMS, r.ControlP50MS, r.ControlP99MS = percentile(idle, 50), percentile(busy, 50), percentile(busy, 99)
	r.TCPLaneBytes, err = n.tcpBytes()
	return err
}

// saturate sends as much as f takes for o.Duration.
func saturate(ctx context.Context, n *network, o Options, f flow) (Transfer, error) {
	ctx, stop := context.WithCancel(ctx)
	group, ctx := errgroup.WithContext(ctx)
	defer func() {
		stop()
		_ = group.Wait() // the flows fail because they were stopped
	}()
	var own, competitor counter
	before, start := n.counters(), time.Now()
	group.Go(func() error { return f(ctx, &own, zeros{}) })
	if o.Compete != "" {
		group.Go(func() error { return n.tcp(o.Compete)(ctx, &competitor, zeros{}) })
	}
	var t Transfer
	for at := time.Second; at <= o.Duration; at += time.Second {
		select {
		case <-ctx.Done():
			return Transfer{}, context.Cause(ctx)
		case <-time.After(time.Until(start.Add(at))):
		}
		bytes, now := own.Load(), n.counters()
		wire := int64(now.Sent.Bytes - before.Sent.Bytes)
		t.MbitBySecond = append(t.MbitBySecond, mbit(bytes-t.Bytes, time.Second))
		t.WireMbitBySecond = append(t.WireMbitBySecond, mbit(wire-t.WireBytes, time.Second))
		t.Bytes, t.WireBytes = bytes, wire
		t.LostPackets, t.OverflowPackets = now.Lost.Packets-before.Lost.Packets, now.Overflow.Packets-before.Overflow.Packets
	}
	if bytes := competitor.Load(); bytes > 0 {
		t.CompetitorMbit, t.CompetitorShare = mbit(bytes, o.Duration), round(float64(bytes)/float64(bytes+t.Bytes))
	}
	return t, nil
}

func mbit(bytes int64, d time.Duration) float64 { return round(float64(bytes) * 8 / 1e6 / d.Seconds()) }

// percentile returns milliseconds, by the nearest rank.
func percentile(sorted []time.Duration, p int) float64 {
	return round(sorted[(len(sorted)*p+99)/100-1].Seconds() * 1000)
}

func round(x float64) float64 { return math.Round(x*100) / 100 }
