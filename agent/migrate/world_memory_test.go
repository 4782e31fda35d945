package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/converge"
)

func (s source) Memory(ctx context.Context, _ Plan, pages io.Writer) (Memory, error) {
	return &pagesOut{source: s, lifetime: ctx, pages: pages}, s.at("memory", func() error { s.host.watcher = s.agent; return nil })
}

// pagesOut is the memory of a pod. Each round sends one page.
type pagesOut struct {
	source

	lifetime context.Context
	pages    io.Writer
	sent     uint64
	eased    bool // guarded by world.mu, like its fields in the host
}

func (m *pagesOut) send(ctx context.Context, page string) error {
	if err := errors.Join(ctx.Err(), m.lifetime.Err()); err != nil {
		return err
	}
	m.sent++
	_, err := io.WriteString(m.pages, page)
	return err
}

func (m *pagesOut) Round(ctx context.Context) (converge.Round, error) {
	r := converge.Round{Sent: 100, Bytes: 400 << 10, Took: time.Second, Present: 100}
	if m.sent > 0 {
		r.Sent, r.Bytes, r.Took, r.Since = m.host.dirty, int64(m.host.dirty)<<12, time.Second, time.Second
	}
	r.Rate = 400 << 10
	err := m.at("round", func() error {
		if m.host.frozen {
			m.world.t.Errorf("a round looks at a frozen pod")
		}
		return nil
	})
	return r, errors.Join(err, m.send(ctx, "p"))
}

func (m *pagesOut) Watch() {}

func (m *pagesOut) Throttle(cores float64) error {
	return m.at("throttle", func() error { m.host.throttled = cores > 0; return nil })
}

func (m *pagesOut) Lift() func() { return func() {} }

func (m *pagesOut) Ease(waits bool) {
	m.world.mu.Lock()
	defer m.world.mu.Unlock()
	if m.host.throttled || m.eased {
		m.host.throttled, m.eased = !waits, waits
	}
}

func (m *pagesOut) Final(ctx context.Context, looked func()) (Sum, error) {
	err := m.at("last look", func() error {
		if !m.host.frozen {
			m.world.t.Errorf("the last look at a pod that runs")
		}
		m.host.watcher, m.host.throttled, m.eased = nil, false, false
		return nil
	})
	if err != nil {
		return Sum{}, err
	}
	looked()
	err = errors.Join(m.at("send the rest", func() error { return nil }), m.send(ctx, "."))
	return Sum{Entries: m.sent}, err
}

func (m *pagesOut) Absent(ctx context.Context, looked func()) (Sum, int64, error) {
	s, err := m.Final(ctx, looked)
	m.host.lends = true
	return s, 100, err
}

func (m *pagesOut) Close() error {
	return m.at("close memory", func() error { m.host.watcher, m.host.throttled, m.eased = nil, false, false; return nil })
}

func (p peer) SendPages(ctx context.Context, plan Plan) (io.WriteCloser, error) {
	r, w := io.Pipe()
	p.world.mu.Lock()
	to := p.to.agent
	p.world.mu.Unlock()
	return pagesTo{w, p, to}, p.serve("pages", func(a *Arrivals) error {
		x, err := a.find(plan.Source, plan.ID)
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { w.CloseWithError(errFault) })
		go func() {
			r.CloseWithError(errors.Join(a.Pages(x.over, plan.Source, plan.ID, r), io.ErrClosedPipe))
		}()
		return nil
	})
}

// pagesTo is the sending end of a stream of pages.
type pagesTo struct {
	*io.PipeWriter
	peer
	agent *agent // the target's agent when the stream started
}

func (w pagesTo) Write(b []byte) (int, error) {
	n, err := w.PipeWriter.Write(b)
	if err != nil && w.agent.lifetime.Err() != nil && !w.hurries.Load() {
		err = w.outlast(w.agent)
	}
	return n, err
}

// Pages counts the pages, up to the last.
func (d destination) Pages(_ context.Context, _ Plan, r io.Reader) error {
	if err := d.at("create store", func() error { d.host.pages, d.host.store = 0, true; return nil }); err != nil {
		return err
	}
	for page := []byte{0}; page[0] != '.'; {
		if _, err := r.Read(page); err != nil {
			return err
		}
		if err := d.at("page", func() error { d.host.pages++; return nil }); err != nil {
			return err
		}
	}
	return nil
}

func (d destination) Seal(_ context.Context, _ Plan, s Sum) error {
	return d.at("seal", func() error {
		if d.host.pages != s.Entries {
			return fmt.Errorf("%d pages instead of %d", d.host.pages, s.Entries)
		}
		return nil
	})
}

// Paging needs the other host's frozen copy, if that still has pages to serve.
func (d destination) Paging(_ context.Context, p Plan) error {
	return d.at("paging", func() error {
		switch from := d.world.hosts[p.Source]; {
		case d.host.failed != "":
			return ErrBereft
		case !from.lends:
		case !from.running:
			return ErrBereft
		case !from.frozen:
			d.world.t.Errorf("the copy that is read runs")
		default:
			d.world.paged++
		}
		return nil
	})
}

func (d destination) Fail(_ context.Context, _ Plan, why string) error {
	return d.at("fail", func() error { d.host.running, d.host.failed = false, why; return nil })
}
