package pager

import "math"

// Counts holds the number of pages that refer to each slot. There is a counter for every page of a pod and most are 1, so each
// takes one byte. The zero value has no slots.
type Counts struct {
	bytes []uint8
	more  map[Slot]uint32 // the part of a count that does not fit in a byte
}

// Grow adds the missing slots below end, each with a count of zero.
func (c *Counts) Grow(end int) {
	if more := end - len(c.bytes); more > 0 {
		c.bytes = append(c.bytes, make([]uint8, more)...)
	}
}

// Of returns the number of pages that refer to s.
func (c *Counts) Of(s Slot) int {
	if n := c.bytes[s]; n < math.MaxUint8 {
		return int(n)
	}
	return math.MaxUint8 + int(c.more[s])
}

// Add increments the count of s.
func (c *Counts) Add(s Slot) {
	if c.bytes[s] < math.MaxUint8 {
		c.bytes[s]++
	} else {
		c.addMore(s)
	}
}

// addMore is a separate function so that Add can be inlined. Add is called for every page while the pod is frozen.
//
//go:noinline
func (c *Counts) addMore(s Slot) {
	if c.more == nil {
		c.more = map[Slot]uint32{}
	}
	c.more[s]++
}

// Drop decrements the count of s and reports whether it reached zero.
func (c *Counts) Drop(s Slot) (last bool) {
	if c.bytes[s] == math.MaxUint8 && c.more[s] > 0 {
		if c.more[s]--; c.more[s] == 0 {
			delete(c.more, s)
		}
		return false
	}
	c.bytes[s]--
	return c.bytes[s] == 0
}
