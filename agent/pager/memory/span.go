package memory

import (
	"slices"

	"github.com/drover-mesh/drover/agent/pager"
)

// span is a page-aligned address range. Lists of spans are sorted, and their spans neither overlap nor touch.
type span struct{ start, end uint64 }

func (s span) pages() int { return int((s.end - s.start) / pager.PageSize) }

// add appends s to a list and merges it with the last span if they touch.
func add(list []span, s span) []span {
	if n := len(list); n > 0 && list[n-1].end == s.start {
		list[n-1].end = s.end
		return list
	}
	return append(list, s)
}

// minus returns the parts of a that are not in b.
func minus(a, b []span) []span {
	var left []span
	for _, s := range a {
		for len(b) > 0 && b[0].end <= s.start {
			b = b[1:]
		}
		for i := 0; i < len(b) && b[i].start < s.end; i++ {
			if b[i].start > s.start {
				left = append(left, span{s.start, b[i].start})
			}
			s.start = min(b[i].end, s.end)
		}
		if s.start < s.end {
			left = append(left, s)
		}
	}
	return left
}

// either returns the union of a and b.
func either(a, b []span) []span {
	if len(a) == 0 || len(b) == 0 {
		return append(a, b...)
	}
	all := make([]span, 0, len(a)+len(b))
	for len(a) > 0 || len(b) > 0 {
		next := &a
		if len(a) == 0 || len(b) > 0 && b[0].start < a[0].start {
			next = &b
		}
		s := (*next)[0]
		*next = (*next)[1:]
		if n := len(all); n > 0 && all[n-1].end >= s.start {
			all[n-1].end = max(all[n-1].end, s.end)
		} else {
			all = append(all, s)
		}
	}
	return all
}

// both returns the intersection of a and b.
func both(a, b []span) []span { return minus(a, minus(a, b)) }

// bridged merges the spans that are at most gap bytes apart.
func bridged(list []span, gap uint64) (all []span) {
	for _, s := range list {
		if n := len(all); n > 0 && s.start-all[n-1].end <= gap {
			all[n-1].end = s.end
		} else {
			all = append(all, s)
		}
	}
	return all
}

func count(list []span) int {
	n := 0
	for _, s := range list {
		n += s.pages()
	}
	return n
}

// runs appends the spans of a space to a list of runs.
func runs(to []pager.Run, of pager.Space, list []span) []pager.Run {
	to = slices.Grow(to, len(list))
	for _, s := range list {
		to = append(to, pager.Run{Space: of, Start: s.start, Pages: s.pages()})
	}
	return to
}
