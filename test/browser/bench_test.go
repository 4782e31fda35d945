//go:build root && observability

package browser

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// probe runs before the page's scripts. It times each redraw with its layout, and notes when the map has first been painted.
const probe = `
	sessionStorage.setItem('wanted', '#/overview');
	window.updates = [];
	window.nextFrame = requestAnimationFrame.bind(window);
	window.requestAnimationFrame = (draw) => nextFrame(() => {
		const start = performance.now();
		draw();
		document.body.offsetHeight;
		updates.push(performance.now() - start);
		if (document.querySelector('.site')) setTimeout(() => { window.firstRender ??= performance.now(); });
	});`

// frames returns the times between frames for 10 seconds.
const frames = `(async () => {
	updates.length = 0;
	const times = [await new Promise(nextFrame)];
	while (times.at(-1) - times[0] < 10000) times.push(await new Promise(nextFrame));
	return times.slice(1).map((time, i) => time - times[i]);
})()`

// BenchmarkLargeMesh opens the overview of 100 nodes and 2,000 pods, five of which are moving. Then it searches the pods.
func BenchmarkLargeMesh(b *testing.B) {
	for _, sites := range []int{10, 100} {
		b.Run(fmt.Sprint(sites, "-sites"), func(b *testing.B) {
			u, tab := StartUI(b, executable, newMesh(b, sites, 100, 2000, 5).socket), NewTab(b)
			_, err := chromedp.Call(tab.ctx, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: probe})
			require.NoError(b, err)
			var first, update, frame, key []float64
			for b.Loop() {
				tab.Open(u.NewLink(b))
				tab.Await("window.firstRender")
				first = append(first, Eval[float64](tab, "firstRender"))
				frame = append(frame, Eval[[]float64](tab, frames)...)
				update = append(update, Eval[[]float64](tab, "updates")...)
				tab.Go("#/pods")
				tab.TabTo("[name=q]", "")
				for _, letter := range "queue-19" {
					Eval[int](tab, "updates.length = 0")
					tab.Type(string(letter))
					tab.Await("updates.length")
					key = append(key, Eval[float64](tab, "Math.max(...updates)"))
				}
			}
			report := func(name string, all []float64, percentiles ...int) {
				slices.Sort(all)
				for _, p := range percentiles {
					b.ReportMetric(all[(len(all)-1)*p/100], fmt.Sprintf("%s-p%d-ms", name, p))
				}
			}
			b.ReportMetric(0, "ns/op")
			report("first-render", first, 50)
			report("update", update, 50, 99)
			report("frame", frame, 50, 99)
			report("keystroke", key, 50, 99)
		})
	}
}
