package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/bench/cutover"
	"github.com/drover-mesh/drover/test/wan"
)

func newBenchCutover() *cobra.Command {
	var o cutover.Options
	network := "200mbit/50ms"
	cmd := &cobra.Command{
		Use:   "cutover",
		Short: "Benchmark what clients see when traffic switches to the new node",
		Long: `Starts a temporary lab with a small pod that answers over TCP and UDP. Clients at every site and outside the mesh
send requests while the pod moves back and forth. No datagram may be lost, and no connection may break or wait for
a retransmission timeout. The lab is always removed at the end. Needs root.

With --via, half of the clients use a Service, connections that the pod opened to the outside, or a route that BIRD
learned over BGP. The other half use the direct path during the same moves.`,
		Example: `  drover bench cutover --moves 5 --tcp 20 --udp-pps 1000
  drover bench cutover --moves 50 --tcp 200 --udp-pps 5000 --wan 200mbit/50ms -o json
  drover bench cutover --moves 10 --undo --no-hold --backend wireguard
  drover bench cutover --via service
  drover bench cutover --moves 0 --unattended 1m`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := ui.CheckFormat(outputOf(cmd)); err != nil {
				return err
			}
			if err := checkCutover(&o, network); err != nil {
				return badUsage(cmd, err)
			}
			return runCutover(cmd, o)
		},
	}
	cmd.Flags().IntVar(&o.Moves, "moves", 10, "`number` of moves")
	cmd.Flags().IntVar(&o.TCP, "tcp", 200, "`number` of busy TCP connections")
	cmd.Flags().IntVar(&o.UDP, "udp-pps", 5000, "`number` of UDP requests per second")
	cmd.Flags().StringVar(&network, "wan", network, wanUsage)
	cmd.Flags().StringVar((*string)(&o.Backend), "backend", string(state.VXLAN), "pod network `backend`: vxlan, wireguard or routed")
	cmd.Flags().StringVar((*string)(&o.Via), "via", "", "compare this `path` with the direct one: service, egress or bgp")
	cmd.Flags().DurationVar(&o.Unattended, "unattended", 0, "after the moves, stop all agents for this `duration` while clients continue")
	cmd.Flags().BoolVar(&o.Undo, "undo", false, "repeat the moves, cancelling each while the pod is paused")
	cmd.Flags().BoolVar(&o.NoHold, "no-hold", false, "repeat the moves, dropping packets instead of buffering them")
	cmd.Flags().StringVar(&o.Name, "name", "", "lab `name` (default: bench-PID)")
	return cmd
}

func checkCutover(o *cutover.Options, network string) (err error) {
	if o.Name == "" {
		o.Name = fmt.Sprint("bench-", os.Getpid())
	}
	switch {
	case o.Moves < 0:
		return errors.New("--moves: want 0 or more")
	case o.TCP < 0:
		return errors.New("--tcp: want 0 or more")
	case o.UDP < 100: // the datagrams are used to time the release of buffered packets
		return errors.New("--udp-pps: want 100 or more")
	case !slices.Contains(state.Backends(), o.Backend):
		return errors.New("--backend: want vxlan, wireguard or routed")
	case !slices.Contains([]cutover.Via{"", cutover.ViaService, cutover.ViaEgress, cutover.ViaBGP}, o.Via):
		return errors.New("--via: want service, egress or bgp")
	case o.Unattended < 0:
		return errors.New("--unattended must not be negative")
	}
	o.Conditions, err = wan.ParseConditions(network)
	if err == nil && o.Via == cutover.ViaBGP && (o.Conditions.Delay < time.Millisecond || o.Conditions.Jitter > 0) {
		return errors.New("--via bgp recognizes a detour by its delay: give --wan a round trip of 2ms or more, and no jitter")
	}
	return err
}

func runCutover(cmd *cobra.Command, o cutover.Options) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
	defer stop()
	var out io.Writer = cmd.OutOrStdout()
	width := ui.TerminalWidth(os.Stdout)
	if ui.Structured(outputOf(cmd)) { // stdout holds only the result
		out, width = cmd.ErrOrStderr(), ui.TerminalWidth(os.Stderr)
	}
	shown := &cutoverScreen{ui.Screen{Out: out, Width: width}}
	r, err := cutover.Run(ctx, o, shown)
	shown.Clear()
	if err != nil && ctx.Err() != nil {
		fmt.Fprintln(cmd.ErrOrStderr(), "drover: interrupted; the lab was removed")
		return errInterrupted
	}
	if err != nil {
		return err
	}
	if ui.Structured(outputOf(cmd)) {
		return ui.Encode(cmd.OutOrStdout(), outputOf(cmd), r)
	}
	return showCutover(out, r)
}

// cutoverScreen shows the benchmark's progress.
type cutoverScreen struct{ ui.Screen }

// Say implements [cutover.Screen].
func (s *cutoverScreen) Say(line string) { s.Line("%s", line) }

// Status implements [cutover.Screen].
func (s *cutoverScreen) Status(line string) { s.Overwrite(line) }

// Moved implements [cutover.Screen].
func (s *cutoverScreen) Moved(n int, m cutover.Move) {
	what := fmt.Sprintf("%s -> %s", m.From, m.To)
	if m.Undone {
		what += ", rolled back"
	}
	stalls := ""
	if m.Stalls > 0 {
		stalls = fmt.Sprintf(", %d connections STALLED for up to %s", m.Stalls, ui.Milliseconds(m.LatestMS))
	}
	s.Line("%3d  %s in %s: downtime %s, a client waited %s, %d datagrams buffered, routes converged in %s%s", n, what,
		ui.Duration(m.TotalMS), ui.Milliseconds(m.DowntimeMS), ui.Milliseconds(m.ClientGapMS), m.Held, ui.Milliseconds(m.ConvergedMS), stalls)
}

// showCutover prints the result, with one column per series of moves.
func showCutover(out io.Writer, r cutover.Result) error {
	var all []cutover.Series
	var heads []string
	add := func(head string, s *cutover.Series) {
		switch {
		case s == nil:
		case s.Direct == nil:
			all, heads = append(all, *s), append(heads, head)
		default:
			all, heads = append(all, *s, *s.Direct), append(heads, head+", via "+string(r.Via), head+", direct")
		}
	}
	add("moved", &r.Series)
	add("undone", r.Undone)
	add("packets dropped", r.NoHold)
	add("announced late", r.LateRoutes)
	number := func(of func(cutover.Series) int64) string {
		return sideBySide(all, func(s cutover.Series) string { return fmt.Sprint(of(s)) })
	}
	text := func(of func(cutover.Series) string) string { return sideBySide(all, of) }
	rows := [][2]string{
		{"the pod was", strings.Join(heads, " | ")},
		{"moves", number(func(s cutover.Series) int64 { return int64(s.Moves) })},
		{"datagrams sent", number(func(s cutover.Series) int64 { return s.Sent })},
		{"datagrams lost", number(func(s cutover.Series) int64 { return s.Lost })},
		{"out of order", number(func(s cutover.Series) int64 { return s.Reordered })},
		{"connections", fmt.Sprint(r.TCP)},
		{"broken", number(func(s cutover.Series) int64 { return s.Resets })},
		{"stalled", text(func(s cutover.Series) string {
			return fmt.Sprintf("%d, for %s at most", s.Stalls, ui.Milliseconds(s.Latest))
		})},
		{"retransmitted", number(func(s cutover.Series) int64 { return s.Retransmits })},
		{"clients waited", text(func(s cutover.Series) string {
			return fmt.Sprintf("%s, 99 %% up to %s, at most %s", ui.Milliseconds(s.ClientGap.P50), ui.Milliseconds(s.ClientGap.P99), ui.Milliseconds(s.ClientGap.Max))
		})},
		{"downtime", text(func(s cutover.Series) string { return ui.Milliseconds(s.Downtime.P50) })},
		{"routes converged", text(func(s cutover.Series) string {
			return fmt.Sprintf("in %s, at most %s", ui.Milliseconds(s.Converged.P50), ui.Milliseconds(s.Converged.Max))
		})},
		{"most buffered", number(func(s cutover.Series) int64 { return int64(s.HeldMost) })},
		{"buffer overflows", number(func(s cutover.Series) int64 { return s.Overflow })},
		{"link queue drops", number(func(s cutover.Series) int64 { return s.LinkDrops })},
	}
	if r.Detour != nil {
		rows = append(rows, [2]string{"detour ended", text(func(s cutover.Series) string {
			if s.Detour == nil {
				return "-"
			}
			return fmt.Sprintf("in %s, at most %s", ui.Milliseconds(s.Detour.P50), ui.Milliseconds(s.Detour.Max))
		})})
	}
	if u := r.Unattended; u != nil {
		rows = append(rows, [2]string{"without agents", fmt.Sprintf("%s: %d datagrams sent, %d lost, %d connections broken", ui.Duration(u.MS), u.Sent, u.Lost, u.Resets)})
	}
	fmt.Fprintln(out)
	return ui.Fields(out, rows...)
}

// sideBySide joins the same figure of several series.
func sideBySide(all []cutover.Series, of func(cutover.Series) string) string {
	text := of(all[0])
	for _, s := range all[1:] {
		text += " | " + of(s)
	}
	return text
}
