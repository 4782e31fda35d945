//go:build root

package browser

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	// timeout limits each wait. It is generous, because other tests share the machine.
	timeout = 2 * time.Minute
	// maxTabStops is more than any page of a test has.
	maxTabStops = 60
)

// Tab is a page in a Chromium of its own. Its methods fail the test on an error.
type Tab struct {
	t   testing.TB
	ctx context.Context //nolint:containedctx // chromedp's handle of the tab

	mu       sync.Mutex
	problems []string
	failures []string
}

// NewTab starts Chromium. The test fails if a page logs an error, or requests anything from outside loopback.
func NewTab(t testing.TB) *Tab {
	t.Helper()
	keepThread(t)
	// chromedp makes a new --user-data-dir, talks through a pipe, and adds --no-sandbox only for root.
	allocator, stop := chromedp.NewExecAllocator(context.Background(),
		chromedp.ExecPath(chromium(t)), chromedp.StartTimeout(timeout), chromedp.WindowSize(1440, 900),
		chromedp.Flag("headless", true), chromedp.DisableGPU, chromedp.NoFirstRun, chromedp.Flag("disable-quic", true),
		chromedp.Flag("disable-background-networking", true), chromedp.Flag("disable-component-update", true),
		chromedp.Flag("disable-sync", true), chromedp.Flag("no-proxy-server", true), chromedp.Flag("disable-dev-shm-usage", true),
		chromedp.Flag("hide-scrollbars", true), chromedp.Flag("disable-lcd-text", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"))
	ctx, closeTab := chromedp.NewContext(allocator)
	b := &Tab{t: t, ctx: ctx}
	t.Cleanup(func() {
		closeTab()
		stop()
		b.mu.Lock()
		defer b.mu.Unlock()
		assert.Empty(t, b.problems)
	})
	require.NoError(t, chromedp.Listen(ctx, b.note))
	return b
}

func chromium(t testing.TB) string {
	t.Helper()
	cache, _ := os.UserCacheDir() // without one, PATH has to do
	for _, name := range []string{filepath.Join(cmp.Or(os.Getenv("TOOLS"), filepath.Join(cache, "drover/tools")), "chromium"), "chromium"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Fatal("chromium is missing; run: configs/deps.sh chromium")
	return ""
}

func (b *Tab) note(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		b.problems = append(b.problems, "exception: "+e.ExceptionDetails.Exception.Description)
	case *runtime.EventConsoleAPICalled:
		b.problems = append(b.problems, "console."+string(e.Type))
	case *log.EventEntryAdded:
		if e.Entry.Source == "network" {
			b.failures = append(b.failures, e.Entry.URL+": "+e.Entry.Text)
		} else if e.Entry.Level == "error" || e.Entry.Level == "warning" {
			b.problems = append(b.problems, e.Entry.Text)
		}
	case *network.EventRequestWillBeSent:
		if u, err := url.Parse(e.Request.URL); err != nil || u.Scheme != "data" && u.Hostname() != "127.0.0.1" && u.Hostname() != "localhost" {
			b.problems = append(b.problems, "request to "+e.Request.URL)
		}
	}
}

// FailedRequests returns the console's errors about requests. They don't fail a test, which may have caused them.
func (b *Tab) FailedRequests() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.failures)
}

// Do runs actions.
func (b *Tab) Do(actions ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, timeout)
	defer cancel()
	require.NoError(b.t, chromedp.Do(ctx, actions...))
}

// Eval returns the value of a JavaScript expression, or of the promise that it makes.
func Eval[T any](b *Tab, expression string) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, timeout)
	defer cancel()
	value, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	require.NoError(b.t, err, expression)
	return value
}

// Open loads an address in a new document.
func (b *Tab) Open(address string) {
	b.t.Helper()
	b.Do(chromedp.Navigate("about:blank"), chromedp.Navigate(address))
}

// Go follows a link within the page, such as "#/pods".
func (b *Tab) Go(fragment string) {
	b.t.Helper()
	Eval[string](b, fmt.Sprintf("location.hash = %q", fragment))
}

// Await polls until a JavaScript expression is true.
func (b *Tab) Await(expression string) {
	b.t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for start := time.Now(); !Eval[bool](b, "Boolean("+expression+")"); <-tick.C {
		if time.Since(start) > timeout {
			b.t.Fatalf("waiting for %s; the page says:\n%s", expression, Eval[string](b, "document.body.innerText"))
		}
	}
}

// AwaitText waits until an element that matches selector contains text.
func (b *Tab) AwaitText(selector, text string) {
	b.t.Helper()
	b.Await(fmt.Sprintf("[...document.querySelectorAll(%q)].some((e) => e.textContent.includes(%q))", selector, text))
}

// Count returns how many elements match selector.
func (b *Tab) Count(selector string) int {
	b.t.Helper()
	return Eval[int](b, fmt.Sprintf("document.querySelectorAll(%q).length", selector))
}

// Type presses keys.
func (b *Tab) Type(keys string) {
	b.t.Helper()
	b.Do(chromedp.KeyEvent(keys))
}

// TabTo presses Tab or Shift-Tab until the first element that matches selector and contains text has a visible focus.
func (b *Tab) TabTo(selector, text string) {
	b.t.Helper()
	b.AwaitText(selector, text)
	for range maxTabStops {
		switch Eval[string](b, fmt.Sprintf(`((wanted, focused) => {
			if (wanted === focused && getComputedStyle(focused).outlineStyle !== 'none') return 'here';
			return wanted?.compareDocumentPosition(focused) & Node.DOCUMENT_POSITION_FOLLOWING ? 'before' : 'after';
		})([...document.querySelectorAll(%q)].find((e) => e.textContent.includes(%q)), document.activeElement)`, selector, text)) {
		case "here":
			return
		case "before":
			b.Do(chromedp.KeyEvent(kb.Tab, chromedp.KeyModifiers(kb.ModifierShift)))
		default:
			b.Type(kb.Tab)
		}
	}
	b.t.Fatalf("the keyboard does not reach %s with %q", selector, text)
}

// Press reaches a link or button with Tab, and presses Enter.
func (b *Tab) Press(selector, text string) {
	b.t.Helper()
	b.TabTo(selector, text)
	b.Type(kb.Enter)
}

// Resize sets the size of the window, and waits until the page has adapted.
func (b *Tab) Resize(width, height int64) {
	b.t.Helper()
	b.Do(chromedp.EmulateViewport(width, height))
	b.settle()
}

// Prefer sets a preference of the system, such as prefers-color-scheme, and resets the others.
func (b *Tab) Prefer(feature, value string) {
	b.t.Helper()
	_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: feature, Value: value}}})
	require.NoError(b.t, err)
}

// settle waits for three frames: one to notice a change, one to draw, and one to paint.
func (b *Tab) settle() {
	b.t.Helper()
	Eval[bool](b, "(async () => { for (let i = 0; i < 3; i++) await new Promise(requestAnimationFrame); return true; })()")
}

// Screenshot writes what the window shows to a PNG file.
func (b *Tab) Screenshot(path string) {
	b.t.Helper()
	b.settle()
	png, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
	require.NoError(b.t, err)
	require.NoError(b.t, os.WriteFile(path, png, 0o644))
}
