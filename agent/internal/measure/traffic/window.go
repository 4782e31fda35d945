package traffic

import (
	"net/netip"
	"time"
)

// A Flow is the packets from one pod to another. Without From, it is those between a pod and its outside clients, both ways.
type Flow struct{ From, To netip.Addr }

// A Count is an amount of traffic, or an amount per second.
type Count struct{ Bytes, Packets float64 }

// Counts has a count for each flow.
type Counts map[Flow]Count

func (all Counts) add(f Flow, c Count) {
	all[f] = Count{all[f].Bytes + c.Bytes, all[f].Packets + c.Packets}
}

// since returns what the kernel's counters have gained. One that has shrunk has expired and started again.
func (all Counts) since(earlier Counts) Counts {
	gained := Counts{}
	for f, c := range all {
		if old := earlier[f]; c.Bytes >= old.Bytes && c.Packets >= old.Packets {
			c = Count{c.Bytes - old.Bytes, c.Packets - old.Packets}
		}
		if c.Packets > 0 {
			gained[f] = c
		}
	}
	return gained
}

// SamplesPerWindow is how often [Meter.Sample] should be called within a window.
const SamplesPerWindow = 10

// window is a sliding window of counts, the oldest first.
type window []bucket

type bucket struct {
	length time.Duration
	counts Counts
}

// add appends what was counted during elapsed, and drops the buckets that are no longer needed to cover size.
func (w window) add(gained Counts, elapsed, size time.Duration) window {
	if len(w) == 0 || w[len(w)-1].length > size/SamplesPerWindow/2 {
		w = append(w, bucket{counts: Counts{}})
	}
	last := &w[len(w)-1]
	last.length += elapsed
	for f, c := range gained {
		last.counts.add(f, c)
	}
	for len(w) > 1 && w[1:].length() >= size {
		w = w[1:]
	}
	return w
}

func (w window) length() (total time.Duration) {
	for _, b := range w {
		total += b.length
	}
	return total
}

// rates divides by the time that was really covered, so a restarted agent does not understate its traffic.
func (w window) rates() Counts {
	rates, seconds := Counts{}, max(w.length().Seconds(), 1)
	for _, b := range w {
		for f, c := range b.counts {
			rates.add(f, Count{c.Bytes / seconds, c.Packets / seconds})
		}
	}
	return rates
}
