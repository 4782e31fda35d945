package quorum

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// A membershipPlan holds the inputs that decide the next change of the Raft configuration.
type membershipPlan struct {
	self string // the leader
	members
	in   map[string]intent // registered servers that want to join, or a vote
	out  map[string]string // servers to remove, with the reason
	down map[string]bool   // not responding
	dead map[string]string // not responding for too long, with a message for the user
}

// A step is one change of the Raft configuration or its leader.
type step struct {
	do   action
	node string
	why  string
}

// An action is what a step does.
type action string

const (
	add     action = "add"
	promote action = "promote"
	remove  action = "remove"
	yield   action = "yield" // the leader must be removed, which its successor does
)

// next returns the step to take now, or the zero step. held describes a server that should be removed but is still needed.
func (a membershipPlan) next() (s step, held string) {
	for _, node := range slices.Sorted(slices.Values(slices.Concat(a.voters, a.joining))) {
		why, out := a.out[node]
		switch {
		case !out:
		case a.suffrage(node) == voter && !a.canSpare(node):
			held = fmt.Sprintf("server %s should be removed (%s), but the majority would be lost", node, why)
		case node == a.self:
			s = step{yield, node, why}
		default:
			return step{remove, node, why}, ""
		}
	}
	if s.do != "" {
		return s, held
	}
	for _, node := range slices.Sorted(maps.Keys(a.in)) {
		_, out := a.out[node]
		switch has := a.suffrage(node); {
		case out:
		case has == "":
			return step{add, node, "it asked to join"}, held
		case has == nonvoter && a.in[node] == vote:
			return step{promote, node, "it has caught up"}, held
		}
	}
	s, late := a.removeDead()
	return s, cmp.Or(held, late)
}

// keepVoters is the minimum number of voters, dead ones included. Removing a dead one of three gains no fault tolerance, and if
// it keeps its vote, it helps as soon as it returns.
const keepVoters = 3

// removeDead removes one dead server, and only while a majority of the others responds.
func (a membershipPlan) removeDead() (s step, held string) {
	for _, node := range slices.Sorted(maps.Keys(a.dead)) {
		switch a.suffrage(node) {
		case nonvoter:
			return step{remove, node, a.dead[node]}, ""
		case voter:
			if len(a.voters) > keepVoters && a.canSpare(node) {
				return step{remove, node, a.dead[node]}, ""
			}
			held = fmt.Sprintf("restart or replace server %s: %s", node, a.dead[node])
		}
	}
	return step{}, held
}

// canSpare reports whether a majority of the other voters responds, so that the mesh works without this one.
func (a membershipPlan) canSpare(node string) bool {
	rest, up := 0, 0
	for _, v := range a.voters {
		if v == node {
			continue
		}
		rest++
		if !a.down[v] {
			up++
		}
	}
	return up > rest/2
}
