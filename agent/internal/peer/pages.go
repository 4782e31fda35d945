package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/frame"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/transport"
)

// PagesFunc takes the content of a run of pages, which it may not keep.
type PagesFunc func(r pager.Run, content []byte) error

// FetchPages asks for pages of a frozen copy, and hands their content on as it comes.
func (p Client) FetchPages(ctx context.Context, kind transport.Kind, c Request, got PagesFunc) error {
	dial := p.Transport.Dial
	if kind == transport.Wide { // what is large comes from there
		dial = p.Transport.DialBack
	}
	conn, err := dial(ctx, p.Node, kind)
	if err != nil {
		return err
	}
	s, err := p.begin(ctx, conn, frame.Get, c)
	if err != nil {
		return err
	}
	defer s.end()
	a, err := readResponse(s)
	if err != nil {
		return err
	}
	read := func(from io.Reader) error { return readRuns(from, c.Runs, got) }
	if a.Packed {
		return batch.Unpack(newBody(s.Conn), read)
	}
	return read(newBody(s.Conn))
}

// readRuns reads the content of pages.
func readRuns(from io.Reader, runs []pager.Run, got PagesFunc) error {
	var buffer []byte
	for _, r := range runs {
		for r.Pages > 0 {
			part := pager.Run{Space: r.Space, Start: r.Start, Pages: min(r.Pages, batchPages)}
			buffer = slices.Grow(buffer[:0], part.Pages*pager.PageSize)
			content := buffer[:part.Pages*pager.PageSize]
			if _, err := io.ReadFull(from, content); err != nil {
				return fmt.Errorf("reading pages: %w", err)
			}
			if err := got(part, content); err != nil {
				return err
			}
			r.Start, r.Pages = part.End(), r.Pages-part.Pages
		}
	}
	return nil
}

// MaxRuns bounds the runs of a call: with names of containers of 63 letters it stays below maxCall.
const MaxRuns = 16 << 10

// ErrCopyGone is that the frozen copy of a pod that runs elsewhere is no more, or a process of it.
var ErrCopyGone = errors.New("its frozen copy is gone")

// batchPages is how many pages are read and handed on at a time.
const batchPages = 256
