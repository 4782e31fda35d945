//go:build root && observability

package browser

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

var (
	screenshots = flag.String("screenshots", "", "write a picture of each page, in light, dark and narrow, to this `directory`")
	executable  string
)

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "drover-browser-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	executable = filepath.Join(dir, "drover")
	if out, err := exec.Command("go", "build", "-o", executable, "../../cmd/drover").CombinedOutput(); err != nil {
		panic(fmt.Sprintf("building drover: %v: %s", err, out))
	}
	m.Run()
}

// inspect checks that the page fits a phone and has no markup from its data. It takes the screenshots, if they are wanted.
func inspect(t *testing.T, b *Tab, name string) {
	t.Helper()
	shoot := func(variant string) {
		if *screenshots != "" {
			b.Screenshot(filepath.Join(*screenshots, name+"-"+variant+".png"))
		}
	}
	b.Await("!document.querySelector('.loading')")
	require.Zero(t, b.Count("#injected, main img:not([src='icon.svg'])"), name)
	b.Resize(390, 1400)
	require.LessOrEqual(t, Eval[int](b, "document.documentElement.scrollWidth"), 390, name)
	requireNoOverlap(t, b)
	shoot("narrow")
	b.Resize(1440, 1000)
	requireNoOverlap(t, b)
	shoot("light")
	b.Prefer("prefers-color-scheme", "dark")
	shoot("dark")
	b.Prefer("prefers-color-scheme", "light")
}

func requireNoOverlap(t *testing.T, b *Tab) {
	t.Helper()
	require.Empty(t, Eval[[]string](b, `(() => {
		const map = document.querySelector('.map')?.getBoundingClientRect();
		const all = [...document.querySelectorAll('.site, .rtt')].map((e) => [e.innerText, e.getBoundingClientRect()]);
		return all.flatMap(([name, a], i) => [
			...(a.left < map.left || a.right > map.right || a.top < map.top || a.bottom > map.bottom ? [name + ' is outside'] : []),
			...all.slice(0, i).filter(([, b]) => a.left < b.right - 2 && b.left < a.right - 2 && a.top < b.bottom - 2 && b.top < a.bottom - 2)
				.map(([other]) => name + ' covers ' + other)]);
	})()`))
}

// The parts share one browser, which is slow to start.
func TestViews(t *testing.T) {
	b := NewTab(t)
	open := func(t *testing.T, m *mesh) *UI {
		b.t = t
		u := StartUI(t, executable, m.socket)
		b.Open(u.Link)
		b.AwaitText(".agent", "Connected to amsterdam-1")
		return u
	}

	t.Run("workloads", func(t *testing.T) {
		m := newShop(t)
		open(t, m)
		checkWorkloads(t, b, m)
	})

	t.Run("map", func(t *testing.T) {
		open(t, newMesh(t, 4, 5, 12, 1))
		b.Go("#/overview")
		b.AwaitText(".rtt", "87 ms") // from Frankfurt to New York, which the asked node has not measured
		b.AwaitText(".mover", "redis-0")
		b.AwaitText(".current", "Sending memory")
		inspect(t, b, "overview")
		const centres = `Object.fromEntries([...document.querySelectorAll('.site')].map((e) =>
			[e.querySelector('span').innerText, [e.offsetLeft + e.offsetWidth / 2, e.offsetTop + e.offsetHeight / 2]]))`
		at := Eval[map[string][2]float64](b, centres)
		squared := func(a, z string) float64 { x, y := at[a][0]-at[z][0], at[a][1]-at[z][1]; return x*x + y*y }
		require.Less(t, squared("amsterdam", "frankfurt"), squared("amsterdam", "singapore"))
		require.Less(t, squared("amsterdam", "singapore"), squared("new-york", "singapore"))
		b.Do(chromedp.Reload())
		b.AwaitText(".mover", "redis-0")
		require.Equal(t, at, Eval[map[string][2]float64](b, centres), "after a reload")

		require.NotZero(t, Eval[int](b, "document.getAnimations().filter((a) => a.animationName === 'travel').length"))
		b.Prefer("prefers-reduced-motion", "reduce")
		b.Await("document.getAnimations().length === 0")

		const background = "getComputedStyle(document.documentElement).backgroundColor"
		light := Eval[string](b, background)
		b.Press("button.theme", "")
		b.Do(chromedp.Reload())
		require.NotEqual(t, light, Eval[string](b, background))
	})

	t.Run("drill", func(t *testing.T) {
		m := newMesh(t, 2, 2, 2, 0)
		m.first.Status.Drill = &api.RunningDrill{Name: hostile, Pod: "redis-0", Origin: "frankfurt-1"}
		open(t, m)
		b.AwaitText(".notice", "The drill "+hostile+" is running")
		inspect(t, b, "drill")
	})

	t.Run("pages", func(t *testing.T) {
		open(t, newMesh(t, 4, 5, 12, 1))
		for _, page := range []struct{ name, address, text string }{
			{"pods", "#/pods", "search-6"},
			{"pod", "#/pods/search-6", hostile},
			{"sleeping", "#/pods/db-4", "40.0 MiB on disk"},
			{"nodes", "#/nodes?site=amsterdam", "Round trips from amsterdam"},
			{"node", "#/nodes/frankfurt-1", "note=" + hostile},
			{"topology", "#/topology", "40.0 KiB/s"},
			{"moves", "#/moves", "game-8"},
			{"move", "#/moves/m-game-8", "The pause, magnified"},
			{"move-live", "#/moves/m-redis-0.1", "Sending memory"},
			{"events", "#/events", hostile},
			{"missing", "#/pods/nothing", `no pod "nothing"`},
		} {
			b.Go(page.address)
			b.AwaitText("main", page.text)
			inspect(t, b, page.name)
		}

		b.Go("#/topology")
		b.AwaitText("td", "relayed by new-york-1: the NAT of frankfurt-1 changes ports")

		b.Go("#/pods/db-4")
		b.AwaitText(".heading .badge.idle", "Sleeping")

		b.Go("#/pods/search-6")
		b.AwaitText(".heading", "CrashLoopBackOff")
		b.AwaitText("td", "OOMKilled (137)")
		b.AwaitText(".log", "…red "+hostile)
		require.Equal(t, 1000, b.Count(".log div"))

		b.Go("#/moves/m-redis-0")
		b.Press(".notice a", "Watch the new attempt")
		b.AwaitText(".heading .badge", "Moving")

		b.Go("#/events?type=Warning")
		b.TabTo("[name=pod]", "")
		b.Type("game-8")
		b.Await("document.querySelectorAll('tbody tr').length === 1 && location.hash === '#/events?type=Warning&pod=game-8'")

		b.Go("#/pods/api-2")
		b.Press("button", "Move")
		b.AwaitText("dialog option", "singapore-1")
		b.Type("sin")
		b.AwaitText("dialog", "it uses "+hostile)
		require.NotContains(t, Eval[string](b, "document.querySelector('dialog').innerText"), "Start move")
		inspect(t, b, "refused")
		b.Type(kb.Escape)
		b.Await("!document.querySelector('dialog') && document.activeElement.innerText === 'Move…'")
	})

	t.Run("large", func(t *testing.T) {
		open(t, newMesh(t, 100, 100, 2000, 3))
		b.Go("#/overview")
		b.Await("document.querySelectorAll('.site').length === 100")
		inspect(t, b, "100-sites")

		m := newMesh(t, 10, 100, 2000, 3)
		open(t, m)
		b.Go("#/overview")
		b.Await("document.querySelectorAll('.tile').length === 100")
		inspect(t, b, "100-nodes")
		b.Go("#/pods")
		b.TabTo("[name=q]", "")
		b.Type("queue-199")
		b.AwaitText("[role=status]", "3 pods")
		b.TabTo("tbody a", "queue-1991")
		Eval[bool](b, "Boolean(window.focused = document.activeElement)")
		Eval[bool](b, "import('/core/live.js').then((live) => { performance.clearResourceTimings(); live.refresh(); return true; })")
		b.Await("performance.getEntriesByType('resource').some((r) => r.name.endsWith('Pods/List'))")
		b.settle()
		require.True(t, Eval[bool](b, "focused === document.activeElement"), "the focus survives an update")
	})

	t.Run("states", func(t *testing.T) {
		m := newMesh(t, 2, 2, 0, 0)
		u := open(t, m)
		b.AwaitText(".empty", "No workloads yet")
		b.Go("#/overview")
		b.AwaitText(".current", "No moves yet")
		inspect(t, b, "empty")

		m.stop()
		b.AwaitText("[role=alert]", "No agent answers at "+m.socket)
		inspect(t, b, "unreachable")
		m.old.Store(true)
		m.start()
		b.Do(chromedp.Reload())
		b.AwaitText(".current", "This agent is too old")
		b.AwaitText(".rtt", "9 ms")
		inspect(t, b, "old")
		b.Go("#/")
		b.AwaitText("h1", "Workloads")
		b.AwaitText(".empty", "This agent is too old")

		require.Empty(t, Eval[string](b, "document.cookie"))
		b.Open(strings.Replace(u.Link, "127.0.0.1", "localhost", 1)) // another origin, which has no session
		b.AwaitText("h1", "This link was already used")
		inspect(t, b, "used-link")
		b.Open(strings.Replace(u.NewLink(t), "127.0.0.1", "localhost", 1))
		b.AwaitText(".agent", "Connected")
		u.Stop(t)
		b.AwaitText("[role=alert]", "does not answer")
	})
}
