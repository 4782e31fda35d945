package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/test/bench/migration"
	"github.com/drover-mesh/drover/test/wan"
)

// These markers enclose the table in a page.
const (
	tableBegin = "<!-- table: written by drover bench migrate --table -->"
	tableEnd   = "<!-- end of the table -->"
)

// lteUplink is the profile lte, with its slow direction from the source to the target.
const lteUplink = "lte,rate=15mbit,return-rate=50mbit"

// benchCases returns the table's cases: each memory size over each link, then far servers, PostgreSQL and an LTE uplink.
func benchCases(base migration.Options) (all []migration.Options, err error) {
	add := func(o migration.Options, memory int64, network string) {
		conditions, failed := wan.ParseConditions(network)
		o.Memory, o.Conditions, err = memory, conditions, errors.Join(err, failed)
		all = append(all, o)
	}
	for _, memory := range []int64{10 << 20, 100 << 20, 1 << 30, 4 << 30} {
		for _, network := range []string{"1gbit/10ms", "500mbit/25ms", "150mbit/50ms"} {
			add(base, memory, network)
		}
	}
	far, postgres, lte := base, base, base
	far.Servers = 150 * time.Millisecond
	postgres.Workload, postgres.Writes = "postgres", 200
	lte.Writes = 100
	add(far, 10<<20, "1gbit/10ms")
	add(postgres, 256<<20, "500mbit/25ms")
	add(lte, 10<<20, lteUplink)
	return all, err
}

// benchTable runs each case in its own lab. It rewrites the page after each one, so an interruption loses no results. command
// is the command line to record. A failed case shows its error in the table.
func benchTable(ctx context.Context, page, command string, o migration.Options, shown *benchScreen) (all []migration.Result, err error) {
	text, err := os.ReadFile(page)
	if err != nil {
		return nil, err
	}
	if _, err := fillTable(text, ""); err != nil {
		return nil, fmt.Errorf("%s: %w", page, err)
	}
	cases, err := benchCases(o)
	if err != nil {
		return nil, err
	}
	var failed error
	rows := []string{}
	for i, one := range cases {
		shown.Say(fmt.Sprintf("case %d of %d: %s over %s, %s", i+1, len(cases), units.Size(one.Memory), one.Conditions.Rate, 2*one.Conditions.Delay))
		r, err := migration.Run(ctx, one, shown)
		if ctx.Err() != nil {
			return all, err
		}
		failed = errors.Join(failed, err)
		all = append(all, r)
		rows = append(rows, tableRow(r, err))
		filled, err := fillTable(text, tableOf(command, time.Now().UTC(), r.Machine, rows))
		if err != nil {
			return all, err
		}
		if err := os.WriteFile(page, filled, 0o644); err != nil {
			return all, err
		}
	}
	return all, failed
}

// fillTable replaces the table in a page.
func fillTable(page []byte, table string) ([]byte, error) {
	head, rest, begun := bytes.Cut(page, []byte(tableBegin))
	_, tail, ended := bytes.Cut(rest, []byte(tableEnd))
	if !begun || !ended {
		return nil, fmt.Errorf("the page has no table markers: add the lines %q and %q", tableBegin, tableEnd)
	}
	return slices.Concat(head, []byte(tableBegin+"\n"+table+tableEnd), tail), nil
}

// tableOf renders the table as Markdown, with the command, date and machine.
func tableOf(command string, at time.Time, m migration.Machine, rows []string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "\n`%s`, %s, %d x %s, %s, Linux %s. Medians.\n\n", command, at.Format(time.DateOnly), m.Cores, m.CPU, units.Size(m.Memory), m.Kernel)
	b.WriteString("| pod | link | client gap | serial runc | downtime | total | of the link | sent / pages | frozen | rounds | throughput | agent (its own) | data |\n")
	b.WriteString("|---|---|---|---|---|---|---|---|---|---|---|---|---|\n")
	for _, row := range rows {
		b.WriteString(row + "\n")
	}
	b.WriteString("\n")
	return b.String()
}

func tableRow(r migration.Result, err error) string {
	cells := []string{
		fmt.Sprintf("%s, %s, %.0f writes/s", r.Workload, units.Size(r.Memory), r.Writes),
		fmt.Sprintf("%s/%s", wan.Rate(r.RateBit), strings.ReplaceAll(ui.Milliseconds(r.RTTms), " ", "")),
	}
	if r.ServersMS > 0 {
		cells[1] += ", servers at " + ui.Milliseconds(r.ServersMS)
	}
	if r.Median == nil {
		return "| " + strings.Join(append(cells, "failed: "+strings.Join(strings.Fields(fmt.Sprint(err)), " ")), " | ") + " |" + strings.Repeat(" |", 10)
	}
	m := r.Median
	floor, throughput := "-", "-" // --same-pod measures neither
	if m.FloorMS > 0 {
		floor = ui.Milliseconds(m.FloorMS)
	}
	if m.Throughput != nil {
		throughput = fmt.Sprintf("%.0f %%", *m.Throughput)
	}
	cells = append(cells, ui.Milliseconds(m.ClientGapMS), floor, ui.Milliseconds(m.DowntimeMS),
		ui.Duration(m.TotalMS), fmt.Sprintf("%.2f x", linkShare(r)), fmt.Sprintf("%.2f x", sentShare(m)), units.Size(m.FrozenBytes),
		fmt.Sprint(m.Rounds), throughput, units.Size(m.AgentPeakRSS)+" ("+units.Size(m.AgentPeakOwn)+")", correctness(*m))
	return "| " + strings.Join(cells, " | ") + " |"
}
