package report

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"math"
	"strings"
	"time"
)

//go:embed page.html
var pageTemplate string

// WriteHTML writes one page that needs no other file and no script. It shows the steps, the faults and the probes' latency on
// one time line.
func (r *Report) WriteHTML(w io.Writer) error {
	axis := timeAxis{r.Started, max(r.Ended.Sub(r.Started), time.Millisecond)}
	page, err := template.New("page").Funcs(template.FuncMap{
		"duration": Duration, "span": axis.span, "ticks": axis.ticks, "chart": axis.chart,
	}).Parse(pageTemplate)
	if err != nil {
		return err
	}
	return page.Execute(w, r)
}

// timeAxis converts times to percent of the time line's width.
type timeAxis struct {
	start  time.Time
	length time.Duration
}

type span struct{ X, Width float64 }

type tick struct {
	At    float64 // percent
	Label string
}

// chart is a probe's latency as SVG paths in a box of 100 by 100.
type chart struct {
	Answered, Failed string
	Ticks            []tick
}

func (a timeAxis) x(t time.Time) float64 {
	return math.Round(min(max(t.Sub(a.start).Seconds()/a.length.Seconds(), 0), 1)*1e4) / 100
}

// span keeps an instant visible, and extends what has not ended to the end.
func (a timeAxis) span(from, until time.Time) span {
	const narrowest = 0.3
	if until.IsZero() {
		until = a.start.Add(a.length)
	}
	return span{min(a.x(from), 100-narrowest), max(a.x(until)-a.x(from), narrowest)}
}

// ticks returns at most eight round times, and leaves room for the last label.
func (a timeAxis) ticks() (ticks []tick) {
	step := time.Millisecond
	for i := 0; step < a.length/8; i++ {
		step = step * []time.Duration{4, 5, 4}[i%3] / 2 // 1, 2, 5, 10, ...
	}
	for at := time.Duration(0); at < a.length-a.length/15; at += step {
		ticks = append(ticks, tick{a.x(a.start.Add(at)), fmt.Sprintf("%g s", at.Seconds())})
	}
	return ticks
}

// chart draws each attempt as a stroke from its start to its end. The scale is logarithmic, since a pause is thousands of times
// longer than a normal answer.
func (a timeAxis) chart(p *Probe) (c chart) {
	const lowest = 100 * time.Microsecond
	highest := time.Second
	for _, s := range p.Samples {
		highest = max(highest, s.Latency)
	}
	decades := func(d time.Duration) float64 { return math.Log10(float64(max(d, lowest)) / float64(lowest)) }
	y := func(d time.Duration) float64 { return 96 - 82*decades(d)/decades(highest) }
	for d := time.Millisecond; d <= highest; d *= 10 {
		c.Ticks = append(c.Ticks, tick{y(d), strings.Replace(Duration(d), ".0", "", 1)})
	}
	var answered, failed strings.Builder
	for _, s := range p.Samples {
		path := &answered
		if s.Failed {
			path = &failed
		}
		fmt.Fprintf(path, "M%g %.1fH%.2f", a.x(s.Started), y(s.Latency), a.x(s.Started.Add(s.Latency))+0.01)
	}
	c.Answered, c.Failed = answered.String(), failed.String()
	return c
}
