package main

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/bench/migration"
)

func measured() migration.Result {
	percent := 96.5
	return migration.Result{
		Workload: "redis", Memory: 1 << 30, Writes: 1000, RateBit: 150e6, RTTms: 50, Mode: "pre-copy",
		Machine: migration.Machine{CPU: "a processor", Cores: 2, Memory: 24 << 30, Kernel: "6.18"},
		Runs:    []migration.Trial{{}},
		Median: &migration.Trial{
			ClientGapMS: 231, FloorMS: 170, DowntimeMS: 180, TotalMS: 64000, BytesSent: 1100 << 20, UniqueBytes: 1040 << 20, FrozenBytes: 2 << 20,
			Rounds: 3, Throughput: &percent, TCPSurvived: true, CheckedKeys: 16384, AgentPeakRSS: 60 << 20, AgentPeakOwn: 30 << 20, Steps: []api.Step{{Name: "freeze", MS: 12}},
			Against: []migration.Rival{{Name: "podman", ClientGapMS: 60000, TotalMS: 60000, BytesSent: 1080 << 20}},
		},
	}
}

func TestBenchIsShown(t *testing.T) {
	var out bytes.Buffer
	showBench(&out, measured())
	for _, want := range []string{
		"redis with 1.0 GiB, 1000 writes/s, moved by pre-copy over 150mbit, 50 ms round trip; median of 1",
		"60.0 s (260 x)", "231 ms; dump and restore of 8 MiB alone take 170 ms, a round trip 50 ms", "64.0 s, 1.10 x the time to send the pages",
		"1.1 GiB, 1.06 x the 1.0 GiB of pages; 2.0 MiB of it while paused", "all 16384 keys correct", "96 % of normal during pre-copy",
	} {
		require.Contains(t, out.String(), want)
	}
	r := measured()
	r.Median.WrongKeys, r.Median.Lost = 3, 2
	out.Reset()
	showBench(&out, r)
	require.Contains(t, out.String(), "3 of 16384 KEYS WRONG, 2 acknowledged writes LOST")
}

func TestBenchTableIsPutIntoItsPage(t *testing.T) {
	page := []byte("# A page\n\n" + tableBegin + "\nold\n" + tableEnd + "\n\nThe end.\n")
	rows := []string{tableRow(measured(), nil), tableRow(migration.Result{Workload: "redis", Memory: 10 << 20, RateBit: 1e9, RTTms: 10, ServersMS: 150}, errors.New("it broke\nin two"))}
	table := tableOf("drover bench migrate --table x.md", time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), measured().Machine, rows)
	filled, err := fillTable(page, table)
	require.NoError(t, err)
	require.Contains(t, string(filled), "| redis, 1.0 GiB, 1000 writes/s | 150mbit/50ms | 231 ms | 170 ms | 180 ms | 64.0 s | 1.10 x | 1.06 x | 2.0 MiB | 3 | 96 % | 60.0 MiB (30.0 MiB) | all 16384 keys correct |\n")
	require.Contains(t, string(filled), "| redis, 10.0 MiB, 0 writes/s | 1gbit/10ms, servers at 150 ms | failed: it broke in two |")
	require.NotContains(t, string(filled), "old")
	require.True(t, strings.HasPrefix(string(filled), "# A page\n\n") && strings.HasSuffix(string(filled), tableEnd+"\n\nThe end.\n"))
	var columns []int
	for line := range strings.Lines(table) {
		if strings.HasPrefix(line, "|") {
			columns = append(columns, strings.Count(line, "|"))
		}
	}
	require.Equal(t, []int{14, 14, 14, 14}, columns)
	again, err := fillTable(filled, table)
	require.NoError(t, err)
	require.Equal(t, string(filled), string(again))
	_, err = fillTable([]byte("# Another page\n"), table)
	require.Error(t, err)
}

func TestBenchTableShowsNoFigureThatWasNotMeasured(t *testing.T) {
	r := measured()
	r.Median.FloorMS = 0
	require.Contains(t, tableRow(r, nil), "| 231 ms | - | 180 ms |")
}

func TestBenchCases(t *testing.T) {
	cases, err := benchCases(migration.Options{Runs: 3})
	require.NoError(t, err)
	require.Len(t, cases, 15)
	require.Equal(t, 3, cases[11].Runs)
	require.EqualValues(t, 4<<30, cases[11].Memory)
	require.Positive(t, cases[12].Servers)
	require.Equal(t, "postgres", cases[13].Workload)
	require.EqualValues(t, 15e6, cases[14].Conditions.Rate, "the uplink carries the pod")
}

func TestBenchRefusesWrongFlags(t *testing.T) {
	for _, args := range [][]string{
		{"--memory", "lots"}, {"--memory", "1KiB"}, {"--writes", "1000"}, {"--writes", "NaN/s"}, {"--writes", "-1/s"}, {"--wan", "fast"}, {"--runs", "0"},
		{"--table", "x.md", "--memory", "1GiB"}, {"--mode", "teleport"}, {"--on-divergence", "hope"}, {"--against", "cp"}, {"--workload", "doom"}, {"--pattern", "plaid"},
		{"--servers", "1m"}, {"--baseline", "no-such-drover"},
	} {
		var out, errs bytes.Buffer
		c := &cli{in: strings.NewReader(""), out: &out, err: &errs}
		require.Equal(t, exitUsage, c.run(t.Context(), append([]string{"bench", "migrate"}, args...)), "%v: %s", args, errs.String())
		require.Empty(t, out.String())
	}
}
