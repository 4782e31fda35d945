package send

import (
	"context"
	"fmt"
	"sync"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// chunkPages fit into a processor's own cache, from when they are read until they are hashed.
const chunkPages = 64

// chunk is what is read at a time: runs of up to chunkPages pages altogether.
type chunk struct {
	runs    []pager.Run
	pages   int
	content []byte // of all runs, one after the other
	hashes  []batch.Hash
	gone    []bool // pages that vanished before they were read
	err     error
	done    chan struct{} // has one element when it is read and hashed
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
			if pages < rest.Pages { // the next one has vanished; those behind it perhaps not
				c.gone[at+pages] = true
				pages++
			}
			at += pages
			rest.Start, rest.Pages = rest.Start+uint64(pages)*pager.PageSize, rest.Pages-pages
		}
	}
	return nil
}

// readers are the goroutines that read and hash. Chunks come back in the order in which they were given.
type readers struct {
	cancel context.CancelFunc
	work   chan *chunk
	flight []*chunk // given, in order
	spare  []*chunk
	wait   sync.WaitGroup
}

// startReaders starts n readers, which own nothing but the chunks they were given. close ends them.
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

// give lets a chunk be read.
func (rs *readers) give(c *chunk) {
	rs.flight = append(rs.flight, c)
	rs.work <- c
}

// oldest waits for the chunk that was given first of those in flight.
func (rs *readers) oldest() (*chunk, error) {
	c := rs.flight[0]
	rs.flight = rs.flight[:copy(rs.flight, rs.flight[1:])]
	<-c.done // also when ctx has ended: a read takes no time worth mentioning
	return c, c.err
}

func (rs *readers) giveBack(c *chunk) {
	c.runs, c.pages = c.runs[:0], 0
	rs.spare = append(rs.spare, c)
}

// close ends the readers and returns all chunks.
func (rs *readers) close() []*chunk {
	rs.cancel()
	close(rs.work)
	rs.wait.Wait()
	for _, c := range rs.flight {
		<-c.done
		rs.giveBack(c)
	}
	rs.flight = nil
	return rs.spare
}
