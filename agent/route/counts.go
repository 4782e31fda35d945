package route

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// HoldCounts says what has become of the packets that were held for pods, since the Router was opened.
type HoldCounts struct {
	// Delivered counts all that a pod's device carried from the start of a hold to the end of its Release. That includes packets
	// passed to Deliver, and the host's own IPv6 multicast.
	Delivered uint64
	// Overflowed counts packets that did not fit the queue. The kernel reports them only in the host's initial network namespace.
	Overflowed uint64
	// Dropped counts the packets that Drop has discarded.
	Dropped uint64
}

// holdCounter adds up the holds of all pods.
type holdCounter struct {
	mu sync.Mutex
	HoldCounts
	discards uint64 // the kernel's count, when it was last added to Overflowed
}

// holdStart has the kernel's counters from the start of a hold. The kernel does not report the length of a neighbour's queue.
type holdStart struct {
	transmitted uint64 // by the pod's host device
	discards    uint64
}

// minFullQueue is the fewest packets that can fill a hold's queue: each takes less than 128 KiB.
const minFullQueue = holdBytes / (128 << 10)

// HoldCounts returns the totals. It does not wait for any operation on a pod.
func (r *Router) HoldCounts() HoldCounts {
	r.holds.mu.Lock()
	defer r.holds.mu.Unlock()
	return r.holds.HoldCounts
}

// startCounting is called before packets are held, so that it does not delay any. The caller holds op.
func (r *Router) startCounting(ep *endpoint) {
	if ep.holdStart != nil {
		return
	}
	if transmitted, err := r.transmitted(ep); err == nil {
		ep.holdStart = &holdStart{transmitted, queueDiscards()}
	}
}

// countReleased is called after the packets have been delivered. It skips a hold that an earlier agent began. The caller holds op.
func (r *Router) countReleased(ep *endpoint) {
	start := ep.holdStart
	if start == nil {
		return
	}
	ep.holdStart = nil
	transmitted, err := r.transmitted(ep)
	if err != nil {
		return
	}
	delivered, discards := transmitted-start.transmitted, uint64(0)
	if delivered >= minFullQueue { // otherwise the discards are those of the host's other neighbours
		discards = queueDiscards()
	}
	r.holds.add(delivered, start.discards, discards)
}

// add counts a release. The kernel's discards went from before to after during the hold, which may have overlapped with others.
func (c *holdCounter) add(delivered, before, after uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Delivered += delivered
	if before = max(before, c.discards); after > before {
		c.Overflowed, c.discards = c.Overflowed+after-before, after
	}
}

func (c *holdCounter) drop(packets int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Dropped += uint64(packets)
}

// queueDiscards returns how many packets the kernel has discarded from the full queues of all neighbours.
func queueDiscards() (total uint64) {
	for _, path := range []string{"/proc/net/stat/arp_cache", "/proc/net/stat/ndisc_cache"} {
		table, _ := os.ReadFile(path) // missing without IPv6, and in other network namespaces
		total += sumDiscards(string(table))
	}
	return total
}

// sumDiscards adds up a column of a table that has a row of hexadecimal numbers for each CPU; see lnstat(8).
func sumDiscards(table string) (total uint64) {
	header, rows, _ := strings.Cut(table, "\n")
	column := slices.Index(strings.Fields(header), "unresolved_discards")
	for row := range strings.Lines(rows) {
		if fields := strings.Fields(row); column >= 0 && column < len(fields) {
			n, _ := strconv.ParseUint(fields[column], 16, 64)
			total += n
		}
	}
	return total
}

// transmitted returns the number of packets that the host device has sent to the pod.
func (r *Router) transmitted(ep *endpoint) (uint64, error) {
	link, err := r.host.LinkByIndex(ep.device)
	if err != nil {
		return 0, fmt.Errorf("reading its host device: %w", err)
	}
	if link.Attrs().Statistics == nil {
		return 0, errors.New("its host device has no counters")
	}
	return link.Attrs().Statistics.TxPackets, nil
}
