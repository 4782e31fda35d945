package state

import (
	"fmt"
	"math"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A Term is a part of a node's score that comes from measurements.
type Term struct {
	// Name is "peers", "clients", "use" or "move".
	Name string
	// Points are added to the score. They are never positive.
	Points float64
	// Detail says what was measured.
	Detail string
}

// Total returns the score with all its terms.
func (f Fit) Total() float64 {
	total := float64(f.Score)
	for _, t := range f.Terms {
		total += t.Points
	}
	return total
}

const (
	unknownRTT  = 500 * time.Millisecond // ranks a node behind any whose distance is known
	defaultRate = 100e6 / 8              // bytes per second, on a link that no move has used yet
	moveSetup   = time.Second            // what a move takes without any state
	movePoint   = 10 * time.Second       // of a move, weighs as much as 1 ms of distance
	hotPercent  = 90                     // of a node's CPU or memory in real use, above which it is overloaded
	maxTraffic  = 1e15
)

// roundTrips estimates how often per second one side waits for the other: once for each two packets. It is 0 for invalid numbers.
func (t Traffic) roundTrips() float64 {
	if t.Packets > 0 && t.Packets < maxTraffic && t.Bytes >= 0 && t.Bytes < maxTraffic && t.Pod != t.Peer {
		return t.Packets / 2
	}
	return 0
}

// peak returns the most that a pod has used lately.
func (u Use) peak() Resources {
	return Resources{CPU: min(max(0, u.Now.CPU, u.Peak.CPU), maxRequest), Memory: min(max(0, u.Now.Memory, u.Peak.Memory), maxRequest)}
}

func (u Use) stateBytes() int64 { return min(max(0, u.State), maxRequest) }

func (m Measurements) rate(from, to string) float64 {
	if m.Rate != nil {
		if rate, known := m.Rate(from, to); known && rate >= 1 {
			return rate
		}
	}
	return defaultRate
}

// moveTime predicts how long a move takes.
func (m Measurements) moveTime(bytes int64, from, to string) time.Duration {
	return moveSetup + time.Duration(min(float64(bytes)/m.rate(from, to), 1e8)*float64(time.Second))
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// A contact is the far end of some of a pod's traffic.
type contact struct {
	node       Node
	roundTrips float64
}

// observed holds the measurements that concern one decision.
type observed struct {
	peers, clients []contact
	roundTrips     float64              // of both
	own            Use                  // of the pod
	used           map[string]Resources // by node, without the pod
}

func (s scheduler) observe() observed {
	o := observed{used: map[string]Resources{}}
	for name, use := range s.Measured.Use {
		if pod, ok := s.view.Pod(name); ok && pod.UID != s.uid() {
			node := s.destination(pod)
			o.used[node] = o.used[node].plus(use.peak(), 1)
		}
	}
	if s.Pod == nil {
		return o
	}
	o.own = s.Measured.Use[s.Pod.Name]
	for _, t := range s.Measured.Traffic {
		if t.Peer == s.Pod.Name {
			t.Pod, t.Peer = t.Peer, t.Pod
		}
		if t.Pod != s.Pod.Name || t.roundTrips() == 0 {
			continue
		}
		list, node := &o.clients, t.Via
		if t.Peer != "" {
			list, node = &o.peers, s.destination(table.At(s.view.t.pods, t.Peer))
		}
		if n, ok := s.view.Node(node); ok {
			*list = append(*list, contact{n, t.roundTrips()})
			o.roundTrips += t.roundTrips()
		}
	}
	return o
}

// terms returns the terms for which there are measurements. taken includes the pod.
func (s scheduler) terms(n Node, taken Allocation) (terms []Term) {
	if len(s.seen.peers) > 0 {
		terms = append(terms, s.distanceTerm("peers", n, s.seen.peers))
	}
	if len(s.seen.clients) > 0 {
		terms = append(terms, s.distanceTerm("clients", n, s.seen.clients))
	}
	if len(s.Measured.Use) > 0 && n.Capacity.CPU > 0 && n.Capacity.Memory > 0 {
		terms = append(terms, useTerm(n.Capacity, taken.scored, s.seen.used[n.Name].plus(s.seen.own.peak(), 1)))
	}
	if bytes := s.seen.own.stateBytes(); bytes > 0 && !s.Fresh {
		d := s.Measured.moveTime(bytes, s.from.Name, n.Name)
		terms = append(terms, deduct("move", float64(d)/float64(movePoint), "%s of state in about %s", formatBytes(bytes), d.Round(time.Second)))
	}
	return terms
}

// deduct rounds to whole points, so that noise doesn't decide between equal nodes.
func deduct(name string, points float64, format string, args ...any) Term {
	return Term{Name: name, Points: 0 - math.Round(points), Detail: fmt.Sprintf(format, args...)}
}

// distanceTerm deducts a point for each millisecond that these contacts add to the pod's mean round trip. Less than one round trip
// per second counts for less.
func (s scheduler) distanceTerm(name string, n Node, contacts []contact) Term {
	var delay, roundTrips float64
	note := ""
	for _, c := range contacts {
		rtt, known := s.Measured.between(n, c.node)
		if !known {
			rtt, note = unknownRTT, fmt.Sprintf("; an unknown round trip counts as %s", unknownRTT)
		}
		delay += c.roundTrips * milliseconds(rtt)
		roundTrips += c.roundTrips
	}
	return deduct(name, delay/max(1, s.seen.roundTrips), "%.1f ms away on average, with %.0f %% of the pod's packets%s",
		delay/roundTrips, 100*roundTrips/s.seen.roundTrips, note)
}

// useTerm corrects the score where pods use more than they request.
func useTerm(capacity, requested, used Resources) Term {
	cpu, memory := percent(used.CPU, capacity.CPU), percent(used.Memory, capacity.Memory)
	points := float64(max(0, cpu-percent(requested.CPU, capacity.CPU))+max(0, memory-percent(requested.Memory, capacity.Memory))) / 2
	if max(cpu, memory) > hotPercent {
		points += penalty
	}
	return deduct("use", points, "at their recent peaks, pods would use %d %% of the CPU and %d %% of the memory", cpu, memory)
}
