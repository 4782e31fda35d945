//go:build root && matrix

package host

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/isolation"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/programs"
	"github.com/drover-mesh/drover/test/programs/manifests"
	"github.com/drover-mesh/drover/test/workload"
)

// matrixVariable names a file that the results are written to, as JSON.
const matrixVariable = "DROVER_MATRIX"

// row is what became of a program.
type row struct {
	Program     string  `json:"program"`
	Version     string  `json:"version"`
	Moves       int     `json:"moves"`
	ClientGapMS float64 `json:"client_gap_ms,omitempty"` // the longest of all moves
	Resets      int     `json:"resets"`
	StateOK     bool    `json:"state_ok"`
	// RestartedFor is the finding for which its live move was refused. It was restarted instead, and no client stayed connected.
	RestartedFor string `json:"restarted_for,omitempty"`
}

// Programs that other people wrote run, are loaded by clients that other people wrote, move there and back, and are checked.
func TestPrograms(t *testing.T) {
	var rows []row
	for _, p := range programs.All() {
		t.Run(p.Name, func(t *testing.T) { rows = append(rows, movedTwice(t, p)) })
	}
	for _, s := range programs.AllStock() {
		t.Run(s.Name, func(t *testing.T) { rows = append(rows, movedAndUsed(t, s)) })
	}
	t.Run("consumer", func(t *testing.T) { rows = append(rows, movedUnderAStream(t)...) })
	writeMatrix(t, rows)
}

func movedTwice(t *testing.T, p programs.Program) row {
	if p.Name == "postgres" { // it would take the huge pages of another run's test
		isolation.HugePages(t, 0)
	}
	m := take(t) // what its clients notice is measured
	image, manifest := m.loadProgram(t, p, "ams", "fra")
	pod := m.run(t, "ams", manifest)
	client := m.dialProgram(t, p, net.JoinHostPort(pod.Address, p.Port))
	beats := startBeats(client)
	defer beats.end()
	out := row{Program: p.Name, Version: version(t, image, p.Packages[0]), StateOK: true}
	for _, to := range []string{"fra", "ams"} {
		require.NoError(t, beats.await(5), "before the move to %s", to)
		beats.longest()
		m.moveProgram(t, p, to)
		assert.NoError(t, beats.await(5), "after the move to %s", to)
		out.Moves++
		out.ClientGapMS = max(out.ClientGapMS, api.Milliseconds(beats.longest()))
	}
	if err := beats.end(); !assert.NoError(t, err) {
		out.Resets, out.StateOK = 1, false
	}
	return out
}

// moveProgram moves a program live, and checks what the move warns of.
func (m *mesh) moveProgram(t *testing.T, p programs.Program, to string) {
	t.Helper()
	report, err := m.migrate(t.Context(), t, "ams", p.Name, to)
	require.NoError(t, err)
	if p.Warning == "" {
		assert.Empty(t, report.Warnings, "the move to %s", to)
	} else {
		assert.Contains(t, report.Warnings, p.Warning, "the move to %s", to)
		assert.NotContains(t, report.Warnings, "\n", "a second warning")
	}
}

// movedAndUsed moves a program in its stock configuration there and back, and then uses all of it.
func movedAndUsed(t *testing.T, s programs.Stock) row {
	m := take(t)
	image, err := workload.TrixieImage(t.Context(), func(line string) { t.Log(line) }, s.Packages...)
	require.NoError(t, err)
	m.run(t, "ams", m.loadProgramImage(t, s.Name, image, "ams", "fra"))
	trial := s.Begin(t, programs.Mesh{
		Dial: programs.Dialer(m.Dialer(lab.ClientSite)), Eventually: eventually, Timeout: patience,
		Drover: func(args ...string) (string, error) {
			stdout, stderr, exit := m.drover(t, "ams", args...)
			if exit != 0 {
				return "", fmt.Errorf("exit code %d: %s%s", exit, stdout, stderr)
			}
			return stdout, nil
		},
	})
	out := row{Program: s.Name, Version: version(t, image, s.Packages[0]), RestartedFor: s.SharedKernelFinding}
	for _, to := range []string{"fra", "ams"} {
		if out.RestartedFor == "" {
			gap := trial.During(time.Millisecond, func() { m.moveProgram(t, s.Program, to) })
			out.ClientGapMS = max(out.ClientGapMS, api.Milliseconds(gap))
		} else {
			trial.During(time.Millisecond, func() { m.refused(t, "--accept "+out.RestartedFor, "ams", "migrate", s.Name, "--to", to) })
			m.do(t, "ams", "migrate", s.Name, "--to", to, "--restart")
			out.Resets++
			trial.Disconnect()
		}
		require.Equal(t, to, m.awaitSettled(t, s.Name).Node)
		out.Moves++
		trial.Use()
	}
	trial.Finish()
	out.StateOK = true
	return out
}

// movedUnderAStream moves a consumer that has 100 MiB of state, while its broker stays and messages keep coming. It returns a row
// for each mode.
func movedUnderAStream(t *testing.T) (rows []row) {
	m := take(t)
	broker, consumer := programs.RabbitMQ(), programs.Program{Name: "consumer", Packages: []string{"python3-pika"}}
	_, manifest := m.loadProgram(t, broker, "nyc")
	address := m.run(t, "nyc", manifest).Address
	image, manifest := m.loadProgram(t, consumer, "ams", "fra")
	broker.Dial = programs.DialStream
	beats := startBeats(m.dialProgram(t, broker, net.JoinHostPort(address, broker.Port)))
	defer beats.end()
	m.run(t, "ams", bytes.Replace(manifest, []byte("BROKER_ADDRESS"), []byte(address), 1))
	const settled = 1000 // answers after which the consumer has caught up with the stream
	for _, mode := range []string{"pre-copy", "stop-copy"} {
		out := row{Program: "consumer, " + mode, Version: version(t, image, consumer.Packages[0]), StateOK: true}
		for _, to := range []string{"fra", "ams"} {
			require.NoError(t, beats.await(settled), "before the move to %s", to)
			beats.longest()
			report, err := m.clients[to].Migrate(t.Context(), consumer.Name, to, api.MoveOptions{Mode: mode}, &watcher{t: t})
			require.NoError(t, err)
			assert.Empty(t, report.Warnings)
			require.NoError(t, beats.await(settled), "after the move to %s", to)
			out.Moves++
			out.ClientGapMS = max(out.ClientGapMS, api.Milliseconds(beats.longest()))
		}
		rows = append(rows, out)
	}
	require.NoError(t, beats.end())
	return rows
}

// loadProgram gives sites the image of a program, and returns the image's file and the manifest.
func (m *mesh) loadProgram(t *testing.T, p programs.Program, sites ...string) (image string, manifest []byte) {
	t.Helper()
	image, err := workload.Image(t.Context(), func(line string) { t.Log(line) }, p.Packages...)
	require.NoError(t, err)
	return image, m.loadProgramImage(t, p.Name, image, sites...)
}

// loadProgramImage is loadProgram for an image that is already built.
func (m *mesh) loadProgramImage(t *testing.T, name, image string, sites ...string) (manifest []byte) {
	t.Helper()
	m.loadOn(t, name, image, sites...)
	manifest, err := manifests.Of(name)
	require.NoError(t, err)
	return manifest
}

func (m *mesh) loadOn(t *testing.T, name, image string, sites ...string) {
	t.Helper()
	for _, site := range sites {
		require.NoError(t, m.load(t.Context(), site, name, image))
	}
}

// dialProgram connects from outside of the mesh, once the program is up.
func (m *mesh) dialProgram(t *testing.T, p programs.Program, address string) (client programs.Client) {
	t.Helper()
	dial := m.Dialer(lab.ClientSite)
	eventually(t, p.Name+" serves", func() (err error) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		client, err = p.Dial(ctx, programs.Dialer(dial), address)
		return err
	})
	return client
}

// version is that of a package in an image, as the first line of its changelog has it: "redis (5:7.0.15-1) ...".
func version(t *testing.T, image, name string) string {
	t.Helper()
	packed, err := workload.File(image, "./usr/share/doc/"+name+"/changelog.Debian.gz")
	require.NoError(t, err)
	log, err := gzip.NewReader(bytes.NewReader(packed))
	require.NoError(t, err)
	line, err := bufio.NewReader(log).ReadString('\n')
	require.NoError(t, err)
	_, after, _ := strings.Cut(line, "(")
	v, _, _ := strings.Cut(after, ")")
	require.NotEmpty(t, v)
	return v
}

// writeMatrix prints the results, and writes them where it was asked to.
func writeMatrix(t *testing.T, rows []row) {
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "PROGRAM\tVERSION\tMOVES\tCLIENT WAITED\tRESETS\tSTATE")
	for _, r := range rows {
		state := "ok"
		if !r.StateOK {
			state = "LOST"
		}
		if r.RestartedFor != "" {
			fmt.Fprintf(w, "%s\t%s\t%d\t-\t%d\tfiles %s; restarted, live move refused (%s)\n", r.Program, r.Version, r.Moves, r.Resets, state, r.RestartedFor)
			continue
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%.0f ms\t%d\t%s\n", r.Program, r.Version, r.Moves, r.ClientGapMS, r.Resets, state)
	}
	require.NoError(t, w.Flush())
	t.Logf("\n%s", table.String())
	path := os.Getenv(matrixVariable)
	if path == "" {
		return
	}
	text, err := json.MarshalIndent(rows, "", "  ")
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(t, os.WriteFile(path, append(text, '\n'), 0o644))
}
