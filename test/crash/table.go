package main

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/internal/drill/scenario"
)

// end is one of the two nodes of a move.
type end string

const (
	source end = "source"
	target end = "target"
)

// points returns the points of a move, in order.
func points() (all []point) {
	for _, p := range scenario.AllPoints() {
		all = append(all, point(p))
	}
	return all
}

// point is a place of a move: END.STEP.
type point string

// at is the point's place in the order.
func (p point) at() int { return slices.Index(points(), p) }

// from says that the move has come as far as to other.
func (p point) from(other point) bool { return p.at() >= other.at() }

// testCase is a fault that strikes at a point.
type testCase struct {
	point point
	fault fault
	early bool // the pod does not wait for the activation
	// asleep has the pod fall asleep first. Its client sends nothing until the mesh has settled.
	asleep bool
}

func (c testCase) name() string { return string(c.point) + " x " + c.fault.name + c.order() }

func (c testCase) order() string {
	if c.early {
		return " (early)"
	} else if c.asleep {
		return " (asleep)"
	}
	return ""
}

// survives says whether a host with all that the pod is outlives the fault: the source has it until all has arrived at the
// target, and its frozen copy is as good until the pod runs there. A sleeping pod is on a disk at all times.
func (c testCase) survives() bool {
	if c.asleep {
		return true
	}
	switch c.fault.loses {
	case source:
		return c.point.from("target.restore")
	case target:
		return !c.point.from("target.release") && (!c.early || c.point != "target.activate")
	}
	return true
}

// mayForget says whether the pod may be told to go on from less than it was, without its connections: it was given up in time, or
// its target went down when it was free to resume the pod, and nobody can tell whether it did. With an early hand-over that is so from the
// freeze on, because the source waits for no answer before it hands the pod over.
func (c testCase) mayForget() bool {
	return c.fault.policy || !c.asleep && c.fault.loses == target && (c.point.from("target.gate") || c.early && c.point.from("source.final"))
}

// arrives says whether the pod must come to the target all the same: as long as it runs at its source the move waits for its link, and
// for the agents of both ends.
func (c testCase) arrives() bool {
	return slices.Contains([]string{"link-cut", "source-agent", "target-agent"}, c.fault.name) && c.point.from("source.reserve") && !c.point.from("source.freeze")
}

// sleepingPoints lie before and after each step in which the move of a sleeping pod differs.
func sleepingPoints() []point {
	return []point{"target.presync", "source.freeze", "source.dumped", "target.restore", "target.gate", "target.resume", "target.release", "source.retire"}
}

// rows returns the cases without their faults. An early hand-over has rows only where the two orders differ.
func rows() (all []testCase) {
	for _, p := range points() {
		if p != "target.arm" {
			all = append(all, testCase{point: p})
		}
		if p.from("source.freeze") && !p.from("source.retire") {
			all = append(all, testCase{point: p, early: true})
		}
		if slices.Contains(sleepingPoints(), p) {
			all = append(all, testCase{point: p, asleep: true})
		}
	}
	return all
}

func allCases() (all []testCase) {
	faults := faults()
	for _, c := range rows() {
		for _, c.fault = range faults {
			if c.fault.fits(c.point) && (!c.asleep || c.fault.name != "criu") {
				all = append(all, c)
			}
		}
	}
	return all
}

// choose takes from all cases those that are asked for. A sample is spread: next comes a case whose point and fault have
// been taken least often.
func choose(all []testCase, o options) (chosen []testCase) {
	all = slices.DeleteFunc(all, func(c testCase) bool { return !strings.Contains(c.name(), o.only) })
	if o.cases == 0 || o.cases >= len(all) {
		return all
	}
	dice := rand.New(rand.NewPCG(o.seed, 0))
	dice.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	taken := map[string]int{}
	for range o.cases {
		next := slices.MinFunc(all, func(a, b testCase) int {
			return cmp.Compare(taken[a.fault.name]+taken[string(a.point)], taken[b.fault.name]+taken[string(b.point)])
		})
		taken[next.fault.name]++
		taken[string(next.point)]++
		chosen = append(chosen, next)
		all = slices.DeleteFunc(all, func(c testCase) bool { return c.name() == next.name() })
	}
	return chosen
}
