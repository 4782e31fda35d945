package batch

import "github.com/drover-mesh/drover/agent/pager"

// numbers assigns the numbers that identify spaces on the wire.
type numbers struct {
	given map[pager.Space]uint32
	free  []uint32
	last  pager.Space // cached, because consecutive pages mostly belong to one space
	lastN uint32
	valid bool
}

func (n *numbers) of(s pager.Space) (number uint32, known bool) {
	if n.valid && n.last == s {
		return n.lastN, true
	}
	number, known = n.given[s]
	if known {
		n.last, n.lastN, n.valid = s, number, true
	}
	return number, known
}

// assign gives s the most recently released number, or a new one. ok is false if all numbers are in use.
func (n *numbers) assign(s pager.Space) (number uint32, ok bool) {
	if n.given == nil {
		n.given = map[pager.Space]uint32{}
	}
	switch {
	case len(n.free) > 0:
		number, n.free = n.free[len(n.free)-1], n.free[:len(n.free)-1]
	case len(n.given) < MaxSpaces:
		number = uint32(len(n.given))
	default:
		return 0, false
	}
	n.given[s] = number
	return number, true
}

func (n *numbers) release(s pager.Space) {
	n.free = append(n.free, n.given[s])
	delete(n.given, s)
	n.valid = false
}
