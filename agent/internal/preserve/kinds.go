package preserve

// A kind's name travels between agents and is stored in checkpoints, so it never changes.

// rules returns every kind of state that some nodes can't keep, in alphabetical order.
func rules() []rule {
	return []rule{}
}
