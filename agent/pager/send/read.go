package send

import (
	"context"
	"fmt"
	"sync"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// chunkPages is small enough for a chunk to stay in a core's cache between reading and hashing.
const chunkPages = 64

// chunk is the unit of reading: runs with a total of up to chunkPages pages.
type chunk struct {
	runs    []pager.Run
	pages   int
	content []byte // of all runs, concatenated
	hashes  []batch.Hash
	gone    []bool // pages that vanished before they were read
	err     error
	done    chan struct{} // receives a value once the chunk is read and hashed
}

func newChunk() *chunk {
	return &chunk{
		content: make([]byte, chunkPages*pager.PageSize), hashes: make([]batch.Hash, chunkPages), gone: make([]bool, chunkPages),
		done: make(chan struct{}, 1),
	}
}

// read reads all runs and hashes their pages.
func (c *chunk) read(ctx context.Context, r Reader, h batch.Hasher) error {
	at := 0
	for _, run := range c.runs {
		if err := ctx.Err(); err != nil {
			return err
		}
		for rest := run; rest.Pages > 0; {
			into := c.content[at*pager.PageSize:][:rest.Pages*pager.PageSize]
			n, err := r.Read(rest, into)
			if err != nil {
				return fmt.Errorf("read %d pages of %s at %x: %w", rest.Pages, rest.Space, rest.Start, err)
			}
			pages := min(n/pager.PageSize, rest.Pages)
			for i := range pages {
				c.hashes[at+i] = h.Page(into[i*pager.PageSize:][:pager.PageSize])
				c.gone[at+i] = false
			}
			if pages < rest.Pages { // the next page has vanished, but later ones may still exist
				c.gone[at+pages] = true
				pages++
			}
			at += pages
			rest.Start, rest.Pages = rest.Start+uint64(pages)*pager.PageSize, rest.Pages-pages
		}
	}
	return nil
}

// readers is a pool of goroutines that read and hash. Chunks are returned in the order in which they were submitted.
type readers struct {
	cancel context.CancelFunc
	work   chan *chunk
	flight []*chunk // submitted chunks, in order
	spare  []*chunk
	wait   sync.WaitGroup
}

// startReaders starts n readers, which modify only the chunks submitted to them. close stops them.
func startReaders(ctx context.Context, n int, spare []*chunk, r Reader, h batch.Hasher) *readers {
	ctx, cancel := context.WithCancel(ctx)
	rs := &readers{cancel: cancel, work: make(chan *chunk, len(spare)), spare: spare}
	for range n {
		rs.wait.Go(func() {
			for c := range rs.work {
				c.err = c.read(ctx, r, h)
				c.done <- struct{}{}
			}
		})
	}
	return rs
}

// submit submits a chunk for reading.
func (rs *readers) submit(c *chunk) {
	rs.flight = append(rs.flight, c)
	rs.work <- c
}

// oldest waits for the oldest chunk in flight and returns it.
func (rs *readers) oldest() (*chunk, error) {
	c := rs.flight[0]
	rs.flight = rs.flight[:copy(rs.flight, rs.flight[1:])]
	<-c.done // even if ctx is done, because a read is quick
	return c, c.err
}

func (rs *readers) recycle(c *chunk) {
	c.runs, c.pages = c.runs[:0], 0
	rs.spare = append(rs.spare, c)
}

// close stops the readers and returns all chunks.
func (rs *readers) close() []*chunk {
	rs.cancel()
	close(rs.work)
	rs.wait.Wait()
	for _, c := range rs.flight {
		<-c.done
		rs.recycle(c)
	}
	rs.flight = nil
	return rs.spare
}
