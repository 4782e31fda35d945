package peer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/wire"
	"github.com/drover-mesh/drover/volumes"
)

// site is the target of moves from ams to fra. It has a real transport on loopback and an in-memory host.
type site struct {
	*agenttest.Link
	agenttest.Instant
	memoryHost
	arrivals *migrate.Arrivals
	layers   *volumes.Store
	plan     migrate.Plan
}

// memoryHost is a destination that keeps what arrives in memory.
type memoryHost struct {
	mu       sync.Mutex
	calls    []string
	restores int
	standbys standbyReceiver // optional; receives standbys
	sink     io.Writer       // optional; receives files and memory
}

func (h *memoryHost) record(call string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls = append(h.calls, call)
}

func (h *memoryHost) Check(context.Context, migrate.Plan, migrate.Facts) (migrate.Offer, error) {
	return migrate.Offer{Note: "welcome"}, nil
}

func (h *memoryHost) Prepare(context.Context, migrate.Plan) error { h.record("prepare"); return nil }

func (h *memoryHost) ImportLayer(_ context.Context, _ migrate.Plan, _ state.Digest, r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
}

func (h *memoryHost) Files(context.Context, migrate.Plan) (func(io.Writer) error, error) {
	return func(w io.Writer) error { _, err := io.WriteString(w, "what is here"); return err }, nil
}

func (h *memoryHost) ApplyUpper(_ context.Context, _ migrate.Plan, r io.Reader) error {
	_, err := io.Copy(cmp.Or(h.sink, io.Discard), r)
	return err
}

func (h *memoryHost) Image(_ context.Context, _ migrate.Plan, name string, r io.Reader) (migrate.File, error) {
	h.record("image " + name)
	sum := sha256.New()
	n, err := io.Copy(sum, r)
	return migrate.File{Name: name, Size: n, Digest: state.Digest(fmt.Sprintf("sha256:%x", sum.Sum(nil)))}, err
}

// Pages fails at the first '!' in the stream.
func (h *memoryHost) Pages(_ context.Context, _ migrate.Plan, r io.Reader) error {
	if h.sink != nil {
		_, err := io.Copy(h.sink, r)
		return err
	}
	b := make([]byte, 1)
	for {
		if _, err := r.Read(b); errors.Is(err, io.EOF) {
			h.record("pages")
			return nil
		} else if err != nil {
			return err
		}
		if b[0] == '!' {
			return errors.New("there is no space for pages")
		}
	}
}

// Receive implements [standbyReceiver].
func (h *memoryHost) Receive(ctx context.Context, from string, r io.ReadCloser) error {
	if h.standbys != nil {
		return h.standbys.Receive(ctx, from, r)
	}
	_, err := io.Copy(h.sink, r)
	return err
}

// Describe implements [standbyReceiver].
func (h *memoryHost) Describe(ctx context.Context, from, standby string, w io.Writer) error {
	return h.standbys.Describe(ctx, from, standby, w)
}

func (h *memoryHost) Ready(context.Context, migrate.Plan) {}

func (h *memoryHost) Seal(context.Context, migrate.Plan, migrate.Sum) error {
	h.record("seal")
	return nil
}

func (h *memoryHost) Paging(context.Context, migrate.Plan) error { return nil }

func (h *memoryHost) Fail(context.Context, migrate.Plan, string) error { h.record("fail"); return nil }

func (h *memoryHost) Restore(context.Context, migrate.Plan) (migrate.Restore, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.restores++
	return restored{}, nil
}

func (h *memoryHost) handBack(uid, owner string) (route.Packets, error) {
	h.record("hand back " + uid + " to " + owner)
	return route.Packets{bytes.Repeat([]byte("1"), 100), bytes.Repeat([]byte("2"), 60_000)}, nil
}

func (h *memoryHost) Release(context.Context, migrate.Plan) error { h.record("release"); return nil }

func (h *memoryHost) Cancel(context.Context, migrate.Plan) error { return nil }

func (h *memoryHost) Discard(context.Context, migrate.Plan) error { h.record("discard"); return nil }

func (h *memoryHost) Destroy(context.Context, migrate.Plan) error { h.record("destroy"); return nil }

func (h *memoryHost) Forget(context.Context, migrate.Plan) error { return nil }

type restored struct{}

func (restored) Wait(context.Context) error { return nil }

func (restored) Resume(context.Context) error { return nil }

func newSite(t *testing.T) *site {
	dir := t.TempDir()
	nodes := []string{"ams", "fra", "eve"}

	m := state.New()
	for i, n := range nodes {
		addr := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 77, byte(i + 1), 1}), 7400)
		require.True(t, m.Apply(state.RegisterNode{Node: state.Node{Name: n, Site: n, Addr: addr}}).OK)
	}
	require.True(t, m.Apply(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")}).OK)
	r := m.Apply(state.CreatePod{Name: "redis", UID: "u1", Manifest: []byte(`{}`), Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}}, Node: "ams"})
	require.True(t, r.OK, r.Reason)
	s := &site{Instant: agenttest.Instant{Machine: m}, Link: agenttest.NewLink(t)}
	s.plan = migrate.Plan{ID: "m1", Pod: *r.Pod, Source: "ams", Target: "fra", Mode: migrate.StopCopy}
	require.True(t, m.Apply(state.Reserve{Migration: "m1", Pod: "redis", Source: "ams", Target: "fra"}).OK)

	log := slog.New(slog.DiscardHandler)

	journals := filepath.Join(dir, "journals")
	require.NoError(t, os.Mkdir(journals, 0o700))

	s.arrivals = migrate.NewArrivals(t.Context(), migrate.Config{Node: "fra", Journals: journals, Ledger: &s.Instant, Log: log}, &s.memoryHost)
	s.layers = agenttest.NewLayerStore(t)
	server := Server{Arrivals: s.arrivals, Layers: s.layers, Packets: Returner{Node: "fra", State: &s.Instant, Take: s.handBack}, Standbys: &s.memoryHost, Uploads: NewUploads(), Log: log}
	t.Cleanup(s.arrivals.Close)
	s.Serve(t, server.Serve)
	return s
}

func (s *site) peer(node string) Client { return Client{Node: "fra", Transport: s.From[node]} }

// image sends one image and returns its manifest entry.
func (s *site) image(t *testing.T, w migrate.ImageWriter, name, content string) migrate.File {
	f, err := w.Send(t.Context(), name, imageOf(name, content))
	require.NoError(t, err)
	return f
}

func imageOf(name, content string) func(io.Writer) (migrate.File, error) {
	return func(w io.Writer) (migrate.File, error) {
		sum := sha256.Sum256([]byte(content))
		_, err := io.WriteString(w, content)
		return migrate.File{Name: name, Size: int64(len(content)), Digest: state.Digest(fmt.Sprintf("sha256:%x", sum[:]))}, err
	}
}

func sendUpper(t *testing.T, to Client, p migrate.Plan, content string) error {
	applied, err := to.SendUpper(t.Context(), p, 0, func(w io.Writer) error { _, err := io.WriteString(w, content); return err })
	if err != nil {
		return err
	}
	return applied()
}

func TestMoveOverTheWire(t *testing.T) {
	s := newSite(t)
	p := s.peer("ams")
	offer, err := p.Preflight(t.Context(), s.plan, migrate.Facts{})
	require.NoError(t, err)
	require.Equal(t, "welcome", offer.Note)
	require.NoError(t, p.Prepare(t.Context(), s.plan))
	require.NoError(t, p.Prepare(t.Context(), s.plan), "twice")
	require.NoError(t, p.SendLayer(t.Context(), s.plan, s.plan.Pod.Containers[0].Layers[0], func(w io.Writer) error { _, err := w.Write(make([]byte, 1<<20)); return err }))
	var known []byte
	require.NoError(t, p.Files(t.Context(), s.plan, func(r io.Reader) (err error) { known, err = io.ReadAll(r); return err }))
	require.Equal(t, "what is here", string(known))
	require.NoError(t, sendUpper(t, p, s.plan, "upper"))
	w, err := p.SendImages(t.Context(), s.plan)
	require.NoError(t, err)
	m := migrate.Manifest{Uppers: 1}
	for i := range 20 {
		m.Images = append(m.Images, s.image(t, w, fmt.Sprintf("core-%d.img", i), strings.Repeat("x", i*10_000)))
	}
	require.NoError(t, w.Close())
	// Of two concurrent take-overs, only one restores the pod.
	reached := make(chan []string, 2)
	for range 2 {
		progress, err := p.Restore(t.Context(), s.plan, m)
		require.NoError(t, err)
		go func() {
			defer progress.Close()
			var names []string
			for {
				x, err := progress.Next()
				if err != nil {
					break
				}
				names = append(names, x.Name)
			}
			reached <- names
		}()
	}
	got := append(<-reached, <-reached...)
	require.ElementsMatch(t, []string{migrate.Restored, migrate.Activated, migrate.Resumed, migrate.Released}, got)
	require.Equal(t, 1, s.restores)
	v, _ := s.View().Migration("m1")
	require.Equal(t, state.Done, v.Phase)
}

// The target accepts one stream of pages and refuses another.
func TestPagesOverTheWire(t *testing.T) {
	s := newSite(t)
	p := s.peer("ams")
	s.plan.Mode = migrate.PreCopy
	_, err := p.SendPages(t.Context(), s.plan)
	require.NoError(t, err)
	require.NoError(t, p.Prepare(t.Context(), s.plan))
	w, err := p.SendPages(t.Context(), s.plan)
	require.NoError(t, err)
	_, err = w.Write(bytes.Repeat([]byte("p"), 1000))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	require.NoError(t, w.(pagesWriter).wait())

	w, err = p.SendPages(t.Context(), s.plan)
	require.NoError(t, err)
	for err == nil {
		_, err = w.Write(bytes.Repeat([]byte("!"), 1<<16))
	}
	require.ErrorContains(t, err, "no space for pages")
}

func TestOtherNodeIsRefused(t *testing.T) {
	s := newSite(t)
	eve := s.peer("eve")
	_, err := eve.Preflight(t.Context(), s.plan, migrate.Facts{})
	require.Error(t, err)
	require.Error(t, eve.Prepare(t.Context(), s.plan))
	forged := s.plan
	forged.Source = "eve"
	require.Error(t, eve.Prepare(t.Context(), forged))
	require.NoError(t, s.peer("ams").Prepare(t.Context(), s.plan))
	require.Error(t, sendUpper(t, eve, s.plan, "x"))
	w, err := eve.SendImages(t.Context(), s.plan)
	require.NoError(t, err)
	_, _ = w.Send(t.Context(), "core-1.img", imageOf("core-1.img", "evil"))
	_ = w.Close()
	progress, err := eve.Restore(t.Context(), s.plan, migrate.Manifest{})
	require.NoError(t, err)
	_, err = progress.Next()
	require.ErrorContains(t, err, "no move")
	require.Equal(t, []string{"prepare"}, s.calls)
}

func TestRequestsOutOfOrder(t *testing.T) {
	s := newSite(t)
	p := s.peer("ams")
	require.ErrorContains(t, sendUpper(t, p, s.plan, ""), "no move")
	progress, err := p.Restore(t.Context(), s.plan, migrate.Manifest{})
	require.NoError(t, err)
	_, err = progress.Next()
	require.ErrorContains(t, err, "no move")
	require.NoError(t, p.Prepare(t.Context(), s.plan))
	progress, err = p.Restore(t.Context(), s.plan, migrate.Manifest{})
	require.NoError(t, err)
	_, err = progress.Next()
	require.ErrorContains(t, err, "the checkpoint has no images")
	for _, kind := range []wire.Type{frame.Response, frame.Data, 99} {
		_, err := p.call(t.Context(), kind, Request{})
		require.ErrorContains(t, err, "not known")
	}
	for _, kind := range []wire.Type{frame.Preflight, frame.Prepare, frame.TakeOver} {
		_, err := p.call(t.Context(), kind, Request{})
		require.Error(t, err)
	}
}

// The target refuses image names that could escape the move's directory.
func TestBadImageNamesAreRefused(t *testing.T) {
	for _, name := range []string{"", ".", "..", "../x", "/etc/passwd", "a/b/c", strings.Repeat("../", 50) + "x"} {
		t.Run(strings.ReplaceAll(name, "/", "_"), func(t *testing.T) {
			s := newSite(t)
			p := s.peer("ams")
			require.NoError(t, p.Prepare(t.Context(), s.plan))
			stream, err := p.open(t.Context(), transport.Bulk, frame.Images, Request{Move: s.plan.ID})
			require.NoError(t, err)
			defer stream.end()
			require.NoError(t, wire.WriteMessage(stream, frame.Image, image{name}))
			_ = frame.WriteBody(stream, func(w io.Writer) error { _, err := w.Write([]byte("x")); return err })
			_, err = readResponse(stream)
			require.ErrorContains(t, err, "invalid image name")
			require.Equal(t, []string{"prepare"}, s.calls)
		})
	}
}

// If the image stream is cut, within an image or between two, the take-over fails at once.
func TestTakeOverFailsAfterImageStreamCut(t *testing.T) {
	for name, cut := range map[string]func(t *testing.T, s *site, p Client, w *imageWriter){
		"within an image": func(t *testing.T, _ *site, _ Client, w *imageWriter) {
			require.NoError(t, wire.WriteMessage(w, frame.Image, image{"pages-1.img"}))
			require.NoError(t, wire.WriteFrame(w, frame.Data, make([]byte, 1000)))
			w.end()
		},
		"between images": func(_ *testing.T, _ *site, _ Client, w *imageWriter) { w.end() },
		"by a reset": func(t *testing.T, s *site, _ Client, w *imageWriter) {
			require.Eventually(t, func() bool { // a reset would discard data that has not arrived yet
				s.memoryHost.mu.Lock()
				defer s.memoryHost.mu.Unlock()
				return len(s.calls) == 2
			}, time.Minute, time.Millisecond)
			w.Reset(transport.FirstUserCode)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			p := s.peer("ams")
			require.NoError(t, p.Prepare(t.Context(), s.plan))
			w, err := p.SendImages(t.Context(), s.plan)
			require.NoError(t, err)
			f := s.image(t, w, "core-1.img", "core")
			w.(*imageWriter).flush()
			cut(t, s, p, w.(*imageWriter))
			start := time.Now()
			progress, err := p.Restore(t.Context(), s.plan, migrate.Manifest{Images: []migrate.File{f, {Name: "pages-1.img"}}})
			require.NoError(t, err)
			_, err = progress.Next()
			require.Regexp(t, "EOF|reset", err)
			require.Less(t, time.Since(start), 10*time.Second, "the take-over waited for an image that can't arrive")
			require.Zero(t, s.restores)
		})
	}
}
