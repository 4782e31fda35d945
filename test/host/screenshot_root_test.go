//go:build root && observability

package host

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/browser"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
	"github.com/drover-mesh/drover/test/workload"
)

var screenshot = flag.String("screenshot", "", "write the README's picture of the web view to this `file`")

const touchingPod = `
apiVersion: v1
kind: Pod
metadata: {name: %s}
spec:
  containers:
    - {name: app, image: memtouch, command: [/memtouch, -memory, "%d", -rate, "%d"]}
`

// TestWebViewScreenshot takes the README's picture in a lab of five sites with realistic round trips.
func TestWebViewScreenshot(t *testing.T) {
	ctx, m := t.Context(), &mesh{name: shotName}
	image, err := workload.ProgramImage(ctx, t.TempDir(), "memtouch")
	require.NoError(t, err)
	m.Lab, err = lab.Up(ctx, lab.Options{Name: m.name, Executable: executable, Sites: 5, Conditions: wan.Conditions{Rate: 200e6}, Timeout: patience}, func(string) {})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, m.end()) })
	m.connect(t)
	for site, pods := range map[string][]string{"ams": {"shop", "search"}, "fra": {"queue"}, "nyc": {"chat", "api"}, "sin": {"cache"}, "syd": {"lobby"}} {
		require.NoError(t, m.load(ctx, site, "memtouch", image))
		for _, pod := range pods {
			m.run(t, site, fmt.Appendf(nil, touchingPod, pod, 4<<20, 10))
		}
	}
	m.run(t, "ams", fmt.Appendf(nil, touchingPod, "game", 16<<20, 40)) // a busy machine sends as few as 250 pages a second
	for pair, ms := range map[[2]string]time.Duration{
		{"ams", "fra"}: 8, {"ams", "nyc"}: 76, {"fra", "nyc"}: 84, {"ams", "sin"}: 162, {"fra", "sin"}: 154,
		{"nyc", "sin"}: 228, {"ams", "syd"}: 256, {"fra", "syd"}: 248, {"nyc", "syd"}: 204, {"sin", "syd"}: 92,
	} {
		require.NoError(t, m.WAN().Set(ctx, pair[0], pair[1], wan.Change{Delay: new(ms * time.Millisecond / 2)}))
	}
	for site := range m.clients { // idle connections would keep their old round trips
		require.NoError(t, m.StopAgent(ctx, site))
		require.NoError(t, m.StartAgent(ctx, site))
	}
	m.awaitWhole(t)
	for _, client := range m.clients {
		_, err := client.ListPods(ctx, false) // connects to every other node
		require.NoError(t, err)
	}
	for _, move := range [][2]string{{"search", "fra"}, {"api", "ams"}} {
		_, err := m.migrate(ctx, t, "ams", move[0], move[1])
		require.NoError(t, err)
	}
	socket, err := m.Socket("ams")
	require.NoError(t, err)
	ui, tab := browser.StartUI(t, executable, socket), browser.NewTab(t)
	tab.Open(ui.Link)
	tab.Resize(1360, 772)
	tab.AwaitText("h1", "Workloads")
	tab.Go("#/overview")
	tab.AwaitText(".rtt", " ms")

	// The picture shows the result of one move, while a slow one is still on the map.
	var moves sync.WaitGroup
	t.Cleanup(moves.Wait) // after a failure, the end of ctx cancels them
	slow, cancel := context.WithCancel(ctx)
	defer cancel()
	moved := make(chan error, 1)
	moves.Go(func() {
		// The limit leaves the slow move time to begin, also on a fast machine.
		_, err := m.clients["ams"].Migrate(ctx, "game", "nyc", api.MoveOptions{Bandwidth: 4_000_000}, &watcher{t: t})
		moved <- err
	})
	tab.AwaitText(".current h2", "game")
	moves.Go(func() {
		m.clients["ams"].Migrate(slow, "cache", "fra", api.MoveOptions{Bandwidth: 50_000}, &watcher{t: t})
	})
	require.NoError(t, <-moved)
	tab.AwaitText(".current .pause", "Downtime")
	tab.Await(`document.querySelectorAll('.mover').length === 1 && document.querySelectorAll('.chip.busy').length === 1`)
	tab.AwaitText(".totals", "last 3 moves")
	path := cmp.Or(*screenshot, filepath.Join(t.TempDir(), "web.png"))
	tab.Screenshot(path)
	cancel()
	moves.Wait()
	info, err := os.Stat(path)
	require.NoError(t, err)
	assert.Less(t, info.Size(), int64(200_000))
}
