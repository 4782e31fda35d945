package pager

import "math"

// Counts says of each slot how many pages have it. Most have one, so each takes a byte: there is one for every page of a pod. The zero
// value has no slots.
type Counts struct {
	bytes []uint8
	more  map[Slot]uint32 // beyond what a byte holds
}

// Grow makes room for the slots below end, which no page has yet.
func (c *Counts) Grow(end int) {
	if more := end - len(c.bytes); more > 0 {
		c.bytes = append(c.bytes, make([]uint8, more)...)
	}
}

// Of is how many pages have a slot.
func (c *Counts) Of(s Slot) int {
	if n := c.bytes[s]; n < math.MaxUint8 {
		return int(n)
	}
	return math.MaxUint8 + int(c.more[s])
}

// Add counts one more page.
func (c *Counts) Add(s Slot) {
	if c.bytes[s] < math.MaxUint8 {
		c.bytes[s]++
	} else {
		c.addMore(s)
	}
}

// addMore is apart so that Add is inlined: it is called for each page of a pod that stands still.
//
//go:noinline
func (c *Counts) addMore(s Slot) {
	if c.more == nil {
		c.more = map[Slot]uint32{}
	}
	c.more[s]++
}

// Drop counts one page less, and says whether that was the last.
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
