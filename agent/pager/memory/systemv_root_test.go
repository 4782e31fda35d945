//go:build root

package memory

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// withSegments starts a program in its own IPC namespace. Segments of ten or more pages get their own spaces.
func withSegments(t *testing.T, how Tracking) (*program, *Memory) {
	p := startIn(t, unix.CLONE_NEWPID|unix.CLONE_NEWIPC)
	of := Segments{Namespace: fmt.Sprintf("/proc/%d/ns/ipc", p.cmd.Process.Pid), From: 10 * pager.PageSize}
	return p, p.openAs(Options{Tracking: how, Apart: true, Segments: of})
}

func (p *program) segment(pages int, key int32) pager.Segment {
	return pager.Segment{ID: int(p.do("segment %d %d", pages, uint32(key))), Key: key, Size: int64(pages)*pager.PageSize - 100}
}

func TestSegmentsStandForThemselves(t *testing.T) {
	for _, how := range []Tracking{Hash, WriteProtect} {
		t.Run(string(how), func(t *testing.T) {
			p, m := withSegments(t, how)
			s, small := p.segment(50, -2), p.segment(5, 0)
			a, b := p.do("attach %d", s.ID), p.do("attach %d", small.ID)
			p.do("set %d 3 7", a+47*pager.PageSize)
			p.do("set %d 5 7", b)
			found := scan(t, m).Written
			require.Equal(t, []int{0, 47, 48, 49}, pagesAt(found, s.Space(), 0, 50))
			require.EqualValues(t, 7, p.word(m, s.Space(), 49))
			require.Empty(t, pagesAt(found, p.space(), a, 50))
			require.Len(t, pagesAt(found, p.space(), b, 5), 5, "a small one is its process's")

			p.do("detach %d", a)
			require.Len(t, pagesAt(scan(t, m).Written, s.Space(), 0, 50), 4, "nobody needs to be attached")

			a = p.do("attach %d", s.ID)
			p.do("remove %d", s.ID)
			removed := pager.Segment{ID: s.ID, Size: s.Size}
			next := scan(t, m)
			require.Equal(t, []pager.Space{s.Space()}, next.Ended, "its key is free for another")
			require.Len(t, pagesAt(next.Written, removed.Space(), 0, 50), 4)

			p.do("detach %d", a)
			require.Equal(t, []pager.Space{removed.Space()}, scan(t, m).Ended)
		})
	}
}

func TestSegmentThatWasNeverAttachedIsFoundUnderTheFreeze(t *testing.T) {
	p, m := withSegments(t, Hash)
	s := p.segment(50, 0)
	require.Empty(t, pagesAt(scan(t, m).Written, s.Space(), 0, 50))
	freeze(t, m, p.cgroup)
	require.Equal(t, []int{0}, pagesAt(scan(t, m).Written, s.Space(), 0, 50))
}

func TestWritesToSegmentsAreFound(t *testing.T) {
	p, m := withSegments(t, WriteProtect)
	s := p.segment(sharedPages, 0)
	a := p.do("attach %d", s.ID)
	p.do("set %d %d 1", a, sharedPages)
	written := func() []int { return pagesAt(scan(t, m).Written, s.Space(), 0, sharedPages) }
	quiet := func() { require.Eventually(t, func() bool { return len(written()) == 0 }, second, tick) }
	quiet()
	p.do("set %d 3 7", a+100*pager.PageSize)
	require.Equal(t, "100-102", ranges(written()))

	for range 2 { // attach times are in seconds, so attach twice within one
		b := p.do("attach %d", s.ID)
		p.do("set %d 3 9", b+700*pager.PageSize)
		p.do("detach %d", b)
		require.Subset(t, written(), from(700, 703))
	}

	quiet()
	p.do("set %d 1 7", a+20*pager.PageSize)
	freeze(t, m, p.cgroup)
	require.Equal(t, "20-20", ranges(written()))
}
