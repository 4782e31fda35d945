package ui

import (
	"fmt"
	"io"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/units"
)

// WritePreflight writes the result of a dry run.
func WritePreflight(w io.Writer, p api.Preflight) error {
	fmt.Fprintf(w, "%s: %s -> %s, dry run\n", p.Pod, p.From, p.To)
	image := "already on the target"
	if n := len(p.MissingLayers); n > 0 {
		image = fmt.Sprintf("%s to send, %s", Count(n, "layer"), units.Size(p.MissingBytes))
	}
	has := Count(p.Descriptors, "open file")
	if p.Threads > 0 { // an older agent doesn't count them
		has = fmt.Sprintf("%s, %s and %s", Count(p.Threads, "thread"), has, Count(p.Sockets, "socket"))
	}
	for _, line := range [][2]string{
		{"processes", fmt.Sprintf("%d with %s, checked in %s", p.Processes, has, Milliseconds(p.MS))},
		{"memory", units.Size(p.MemoryBytes) + " at most"},
		{"files", fmt.Sprintf("%s written by the pod, %s", Count(int(p.Files), "file"), units.Size(p.FilesBytes))},
		{"image", image},
	} {
		fmt.Fprintf(w, "  %-9s  %s\n", line[0], line[1])
	}
	if p.Forecast != nil {
		writeForecast(w, *p.Forecast)
	}
	for _, warning := range p.Warnings {
		fmt.Fprintf(w, "  %-9s  %s\n", "warning", hanging(warning, "             "))
	}
	for _, note := range p.Notes {
		fmt.Fprintf(w, "  %-9s  %s\n", "note", hanging(note, "             "))
	}
	if len(p.Refusals) == 0 {
		_, err := fmt.Fprintf(w, "%s can move to %s. Nothing was changed.\n", p.Pod, p.To)
		return err
	}
	fmt.Fprintf(w, "%s can't move to %s:\n", p.Pod, p.To)
	WriteRefusals(w, p.Refusals)
	_, err := fmt.Fprintln(w, "Nothing was changed.")
	return err
}

// writeForecast writes the estimated cost of a move.
func writeForecast(w io.Writer, f api.Forecast) {
	rounds := ""
	if f.Rounds > 0 {
		rounds = " and " + Count(f.Rounds, "round")
	}
	fmt.Fprintf(w, "  %-9s  %s in about %s%s; downtime about %s\n", f.Mode, units.Size(f.Bytes), Duration(f.TotalMS), rounds, Duration(f.DowntimeMS))
	fmt.Fprintf(w, "  %-9s  dirty rate %s/s, link %s/s: %s\n", "", units.Size(int64(f.DirtyRate)), units.Size(int64(f.LinkRate)), f.Why)
	if f.Handover != "" {
		fmt.Fprintf(w, "  %-9s  %s\n", "hand-over", f.Handover)
	}
}

// WriteRefusals writes each reason on one line, and its fix below.
func WriteRefusals(w io.Writer, refusals []api.Refusal) {
	for _, r := range refusals {
		fmt.Fprintf(w, "  %s: %s\n", Printable(r.Who(), ' '), hanging(r.Reason, "      "))
		if r.Cure != "" {
			fmt.Fprintf(w, "    %s\n", hanging(r.Cure, "    "))
		}
	}
}
