//go:build root

package host

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/browser"
	"github.com/drover-mesh/drover/test/workload"
)

// A user without a mouse reads a log, moves a pod, and cancels a move that the command line has started.
func TestWebViewMovesAPod(t *testing.T) {
	const markup = `<img src=x onerror=alert(1)><b id=injected>`
	m := begin(t)
	m.run(t, "ams", workload.Redis)
	writeLog := func(site, line string) {
		eventually(t, "writing to the log", func() error {
			if out, errs, code := m.drover(t, site, "pod", "exec", "redis", "--", "redis-cli", "eval", "redis.log(redis.LOG_WARNING, ARGV[1])", "0", line); code != 0 {
				return fmt.Errorf("exit code %d: %s%s", code, out, errs)
			}
			return nil
		})
	}
	socket, err := m.Socket("nyc")
	require.NoError(t, err)
	ui, tab := browser.StartUI(t, executable, socket), browser.NewTab(t)
	tab.Open(ui.Link)
	tab.AwaitText(".heading [role=status]", " workload")
	tab.Press("nav a", "Overview")
	tab.AwaitText(".rtt", " ms")
	unknownKinds := len(tab.FailedRequests()) // an agent refuses to list a kind that it does not know
	tab.Press(".chip", "redis")
	tab.AwaitText(".log", "Ready to accept connections")
	writeLog("ams", markup)
	tab.AwaitText(".log", markup)
	require.Zero(t, tab.Count(".log img, #injected"))

	// hold stops the next move away from a site before the freeze, until the returned function is called.
	var held atomic.Bool
	hold := func(site string) (resume func()) {
		held.Store(false)
		resumed := make(chan struct{})
		met := m.meet(t, site, "source.freeze", func() {
			held.Store(true)
			select {
			case <-resumed:
			case <-t.Context().Done():
			}
		})
		return func() { close(resumed); require.True(t, met()) }
	}
	resume := hold("ams")
	tab.Press(".heading button", "Move")
	tab.AwaitText("dialog option", "fra")
	tab.Type("fra")
	tab.AwaitText("dialog", "redis can move to fra")
	tab.AwaitText("dialog dt", "Downtime")
	tab.Press("button", "Start move")
	tab.Await(`document.querySelector('.plot [title^="Round 1"]:not(.started)')`)
	address := browser.Eval[string](tab, "location.href")
	tab.Open("about:blank") // leaving the page must not cancel the move
	tab.Open(address)
	tab.AwaitText(".heading .badge", "Moving")
	resume()
	tab.AwaitText(".heading", "Moved to fra")
	tab.AwaitText(".pause", "Downtime")
	require.Equal(t, "fra", m.awaitSettled(t, "redis").Node)

	tab.Open(address) // now from the history
	tab.AwaitText(".pause", "Downtime")
	tab.AwaitText(".timeline", "retire")
	require.NotZero(t, tab.Count(`.plot [title^="Round 1"]`))
	tab.Press("nav a", "Events")
	tab.AwaitText("tbody", "MoveSucceeded")

	resume = hold("fra")
	cmd := m.Exec(t.Context(), "ams", "drover", "migrate", "redis", "--to", "nyc")
	var said strings.Builder
	cmd.Stderr = &said
	require.NoError(t, cmd.Start())
	tab.Press("nav a", "Overview")
	tab.Press(".mover", "redis")
	tab.Await(`document.querySelector('.plot [title^="Round 1"]:not(.started)')`)
	require.Eventually(t, held.Load, 2*time.Minute, 10*time.Millisecond, "the move reaches the freeze")
	tab.Press("button", "Cancel move")
	tab.AwaitText(".heading .badge", "Cancelled")
	require.Error(t, cmd.Wait())
	resume()
	assert.Contains(t, said.String(), "cancelled")
	pod := m.awaitSettled(t, "redis")
	assert.Equal(t, "fra", pod.Node)
	assert.Equal(t, api.PodRunning, pod.Phase)
	assert.Empty(t, tab.FailedRequests()[unknownKinds:])
}
