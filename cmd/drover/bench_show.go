package main

import (
	"fmt"
	"io"
	"strconv"
	"text/tabwriter"

	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/test/bench/migration"
	"github.com/drover-mesh/drover/test/wan"
)

// benchScreen shows a benchmark's progress.
type benchScreen struct{ ui.Progress }

// Say implements [migration.Screen].
func (s *benchScreen) Say(line string) { s.Line("%s", line) }

// Status implements [migration.Screen]. If the output is not a terminal, each status gets its own line.
func (s *benchScreen) Status(line string) {
	if s.Width == nil {
		s.Line("%s", line)
		return
	}
	s.Overwrite(line)
}

// Ran implements [migration.Screen].
func (s *benchScreen) Ran(n int, t migration.Trial) {
	s.Line("run %d: a client waited %s; %s sent in %s; %s", n, ui.Milliseconds(t.ClientGapMS),
		units.Size(t.BytesSent), ui.Duration(t.TotalMS), correctness(t))
	for _, a := range t.Against {
		s.Line("       %s: %s, %s sent in %s", a.Name, ui.Milliseconds(a.ClientGapMS), units.Size(a.BytesSent), ui.Duration(a.TotalMS))
	}
}

// correctness says whether the data survived a move.
func correctness(t migration.Trial) string {
	switch {
	case t.TCPSurvived && t.CheckedKeys == 0:
		return "the connection survived"
	case t.TCPSurvived && t.Lost == 0 && t.WrongKeys == 0:
		return fmt.Sprintf("all %d keys correct", t.CheckedKeys)
	}
	return fmt.Sprintf("%d of %d KEYS WRONG, %d acknowledged writes LOST", t.WrongKeys, t.CheckedKeys, t.Lost)
}

// showBench prints the result as text.
func showBench(out io.Writer, r migration.Result) {
	m := r.Median
	cut := ""
	if r.CutMS > 0 {
		cut = fmt.Sprintf(", link cut for %s", ui.Duration(r.CutMS))
	}
	fmt.Fprintf(out, "\n%s with %s, %.0f writes/s, moved by %s over %s, %s round trip%s; median of %d\n\n",
		r.Workload, units.Size(r.Memory), r.Writes, r.Mode, wan.Rate(r.RateBit), ui.Milliseconds(r.RTTms), cut, len(r.Runs))
	t := tabwriter.NewWriter(out, 0, 0, 3, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "\tCLIENT WAITED\tTOTAL\tSENT\t")
	fmt.Fprintf(t, "drover\t%s\t%s\t%s\t\n", ui.Milliseconds(m.ClientGapMS), ui.Duration(m.TotalMS), units.Size(m.BytesSent))
	for _, a := range m.Against {
		fmt.Fprintf(t, "%s\t%s (%.0f x)\t%s (%.2f x)\t%s\t\n", a.Name, ui.Milliseconds(a.ClientGapMS), a.ClientGapMS/m.ClientGapMS,
			ui.Duration(a.TotalMS), a.TotalMS/m.TotalMS, units.Size(a.BytesSent))
	}
	_ = t.Flush()
	fmt.Fprintln(out)
	fast := "-"
	if r.RateBit > 0 {
		fast = fmt.Sprintf("%.2f x the time to send the pages at link speed", linkShare(r))
	}
	throughput := "" // empty if there were no pre-copy rounds
	if m.Throughput != nil {
		throughput = fmt.Sprintf("%.0f %% of normal during pre-copy, under full load", *m.Throughput)
	}
	undone := ""
	if len(r.Runs) > 0 {
		undone = r.Runs[0].Undone
	}
	p95 := ""
	if len(r.Runs) > 1 {
		p95 = ui.Milliseconds(r.ClientGapP95MS)
	}
	slowdown := ""
	if m.SlowdownMS > 0 {
		slowdown = fmt.Sprintf("for %s, to %.0f %% of its CPU time", ui.Duration(m.SlowdownMS), m.LowestCPU)
	}
	_ = ui.Fields(out,
		[2]string{"client gap", gap(m.ClientGapMS, m.FloorMS, r.RTTms)},
		[2]string{"gap, p95", p95},
		[2]string{"downtime", ui.Milliseconds(m.DowntimeMS)},
		[2]string{"forecast", forecastOf(m)},
		[2]string{"hand-over", m.Handover},
		[2]string{"baseline", baselineOf(r)},
		[2]string{"total", fmt.Sprintf("%s, %s", ui.Duration(m.TotalMS), fast)},
		[2]string{"sent", fmt.Sprintf("%s, %.2f x the %s of pages; %s of it while paused", units.Size(m.BytesSent), sentShare(m), units.Size(m.UniqueBytes), units.Size(m.FrozenBytes))},
		[2]string{"undone", undone},
		[2]string{"rounds", positive(m.Rounds)},
		[2]string{"throughput", throughput},
		[2]string{"throttled", slowdown},
		[2]string{"agent", units.Size(m.AgentPeakRSS) + " peak memory, " + units.Size(m.AgentPeakOwn) + " without the executable"},
		[2]string{"data", correctness(*m)},
		[2]string{"machine", fmt.Sprintf("%d x %s, %s, Linux %s", r.Machine.Cores, r.Machine.CPU, units.Size(r.Machine.Memory), r.Machine.Kernel)},
	)
	fmt.Fprintln(out)
	t = tabwriter.NewWriter(out, 0, 0, 3, ' ', tabwriter.AlignRight)
	for _, s := range m.Steps {
		fmt.Fprintf(t, "%s\t%s\t\n", s.Name, ui.Milliseconds(s.MS))
	}
	_ = t.Flush()
}

func forecastOf(t *migration.Trial) string {
	if t.ForecastMS == 0 {
		return ""
	}
	return fmt.Sprintf("%s, %.2f x the downtime", ui.Milliseconds(t.ForecastMS), t.ForecastMS/t.DowntimeMS)
}

func baselineOf(r migration.Result) string {
	b := r.Baseline
	if b == nil {
		return ""
	}
	return fmt.Sprintf("client gap %s, downtime %s, %s sent while paused; this gap is %.2f x that",
		ui.Milliseconds(b.ClientGapMS), ui.Milliseconds(b.DowntimeMS), units.Size(b.FrozenBytes), r.Median.ClientGapMS/b.ClientGapMS)
}

// linkShare is a move's duration divided by the time that the link needs for the pages. It is 0 on an unlimited link.
func linkShare(r migration.Result) float64 {
	if r.RateBit == 0 || r.Median.UniqueBytes == 0 {
		return 0
	}
	return r.Median.TotalMS / (float64(r.Median.UniqueBytes) * 8000 / float64(r.RateBit))
}

// sentShare is the bytes sent divided by the size of the pod's pages.
func sentShare(t *migration.Trial) float64 {
	return float64(t.BytesSent) / float64(max(t.UniqueBytes, 1))
}

// gap formats the client's wait next to a plain dump and restore (floor, 0 if not measured) and the round-trip time.
func gap(ms, floor, rtt float64) string {
	text := ui.Milliseconds(ms)
	if floor > 0 {
		text += fmt.Sprintf("; dump and restore of 8 MiB alone take %s, a round trip %s", ui.Milliseconds(floor), ui.Milliseconds(rtt))
	}
	return text
}

func positive(n int) string {
	if n == 0 {
		return ""
	}
	return strconv.Itoa(n)
}
