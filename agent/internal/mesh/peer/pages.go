package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/transport"
)

// MaxRuns limits the runs in one request. With 63-character container names, it stays below [frame.MaxMessage].
const MaxRuns = 16 << 10

// batchPages is how many pages are read at a time.
const batchPages = 256

// ErrCopyGone means that the frozen source copy of a moved pod, or one of its processes, no longer exists.
var ErrCopyGone = errors.New("its frozen copy is gone")

// PagesFunc receives the content of a run of pages. It must not retain content.
type PagesFunc func(r pager.Run, content []byte) error

// FetchPages requests pages of a frozen copy, and passes them to got as they arrive.
func (c Client) FetchPages(ctx context.Context, kind transport.Kind, req Request, got PagesFunc) error {
	dial := c.Transport.Dial
	if kind == transport.Wide { // the bulk of the data flows from the other node to this one
		dial = c.Transport.DialBack
	}
	conn, err := dial(ctx, c.Node, kind)
	if err != nil {
		return err
	}
	s, err := c.start(ctx, conn, frame.Get, req)
	if err != nil {
		return err
	}
	defer s.end()
	resp, err := readResponse(s)
	if err != nil {
		return err
	}
	read := func(from io.Reader) error { return readRuns(from, req.Runs, got) }
	if resp.Packed {
		return batch.Unpack(newBody(s.Conn), read)
	}
	return read(newBody(s.Conn))
}

// readRuns reads the content of runs, in batches of at most batchPages.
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
