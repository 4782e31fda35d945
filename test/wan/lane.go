package wan

import (
	"errors"
	"net/netip"
	"slices"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// packet is one IP packet, or a burst of them, on its way from when it was read until it is written.
type packet struct {
	arrival       time.Duration
	number        uint64 // in the order in which the lane's were sent
	packets, size int    // on the wire
	data          []byte // as the device gave it
}

// lane is one direction as it runs: the link's arithmetic, and what is on its way in order of
// arrival.
type lane struct {
	link     *Link
	counters Counters
	flight   []*packet
	head     int
	latest   uint64 // highest number that was delivered
	busy     bool   // it is in Router.busy
}

// A busyLane may have packets on their way to the site with the index to.
type busyLane struct {
	*lane
	to int
}

// read takes a burst of packets from the site with that index. The router is locked.
func (r *Router) read(from int) error {
	for range burst {
		n, err := transfer(unix.SYS_READ, r.sites[from].Device, r.frame[:])
		if err != nil || n < headerSize {
			if err == nil {
				return errors.New("it was closed from the other side")
			}
			if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR) {
				return nil
			}
			return err
		}
		switch to := r.receiver(r.frame[headerSize:n], from); to {
		case nowhere: // multicast of the kernel's own, or nobody's address
		case everywhere:
			for to := range r.sites {
				r.send(r.frame[:n], from, to)
			}
		default:
			r.send(r.frame[:n], from, to)
		}
	}
	return nil
}

// receiver is the site to which a packet goes, or a frame.
func (r *Router) receiver(content []byte, from int) int {
	if r.stations != nil {
		return r.stations.forward(content, from)
	}
	return r.lookup(destination(content))
}

// send puts what a device gave on the link to another site.
func (r *Router) send(frame []byte, from, to int) {
	if to == from {
		return
	}
	pkt := r.take(frame)
	lane := r.lanes[to][from]
	if !lane.busy {
		lane.busy, r.busy = true, append(r.busy, busyLane{lane, to})
	}
	p := lane.enqueue(r.now(), pkt) // not before it was sent, or it could arrive too early
	if p.Fate != Carried {
		r.free = append(r.free, pkt)
	}
	if p.Twice {
		again := r.take(pkt.data)
		again.arrival, again.number = pkt.arrival, pkt.number
		lane.counters.Duplicated.add(again)
		lane.fly(again)
	}
}

// transfer reads or writes a device, which never blocks. So the runtime isn't told: its monitor would wake every 20 us to look after the thread.
func transfer(call uintptr, device int, frame []byte) (int, error) {
	n, _, errno := unix.RawSyscall(call, uintptr(device), uintptr(unsafe.Pointer(&frame[0])), uintptr(len(frame)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// take returns a packet with a copy of what a device gave, in a buffer of one that has arrived.
func (r *Router) take(frame []byte) *packet {
	pkt := new(packet)
	if n := len(r.free); n > 0 {
		pkt = r.free[n-1]
		r.free = r.free[:n-1]
	}
	pkt.data = append(pkt.data[:0], frame...)
	pkt.packets, pkt.size = packets(frame)
	return pkt
}

// destination is the address an IP packet goes to; the zero Addr if it is none.
func destination(b []byte) netip.Addr {
	switch {
	case len(b) >= 20 && b[0]>>4 == 4:
		return netip.AddrFrom4([4]byte(b[16:20]))
	case len(b) >= 40 && b[0]>>4 == 6:
		return netip.AddrFrom16([16]byte(b[24:40]))
	}
	return netip.Addr{}
}

// enqueue sends a packet on its way, unless the link has another fate for it.
func (l *lane) enqueue(now time.Duration, pkt *packet) Passage {
	l.counters.Sent.add(pkt)
	p := l.link.Enqueue(now, pkt.size)
	switch p.Fate {
	case Carried:
		pkt.arrival, pkt.number = p.Arrival, l.counters.Sent.Packets
		if p.Corrupt {
			l.counters.Corrupted.add(pkt)
			ip := pkt.data[headerSize:]
			bit := int(p.Bit) % (8 * len(ip))
			ip[bit/8] ^= 1 << (bit % 8)
		}
		l.fly(pkt)
	case Lost:
		l.counters.Lost.add(pkt)
	case Overflow:
		l.counters.Overflow.add(pkt)
	case Severed:
		l.counters.Cut.add(pkt)
	}
	return p
}

// fly puts a packet behind all that arrive no later. Few overtake others, so it looks from the end.
func (l *lane) fly(pkt *packet) {
	at := len(l.flight)
	for at > l.head && l.flight[at-1].arrival > pkt.arrival {
		at--
	}
	l.flight = slices.Insert(l.flight, at, pkt)
}

// deliver writes the packets of a lane that are due to their site's device. It returns their number
// and the time until the next one is, or -1 if none is on its way. The router is locked.
func (r *Router) deliver(l *lane, device int, now time.Duration) (n int, wait time.Duration) {
	wait = -1
	for l.head < len(l.flight) {
		pkt := l.flight[l.head]
		if pkt.arrival > now {
			wait = pkt.arrival - now
			break
		}
		// What the site's kernel refuses is lost behind the WAN, as in a host that can't keep up.
		if _, err := transfer(unix.SYS_WRITE, device, pkt.data); err != nil {
			r.log.Debug("a packet was not taken", "error", err)
		}
		l.counters.Delivered.add(pkt)
		if pkt.number < l.latest {
			l.counters.Reordered.add(pkt)
		}
		l.latest = max(l.latest, pkt.number)
		l.flight[l.head] = nil
		l.head++
		n++
		r.free = append(r.free, pkt)
	}
	l.compact()
	return n, wait
}

// compact moves the flight to the front of its array when the free part is the larger one, so that
// each packet is moved at most once on average.
func (l *lane) compact() {
	if l.head > len(l.flight)/2 {
		n := copy(l.flight, l.flight[l.head:])
		clear(l.flight[n:])
		l.flight, l.head = l.flight[:n], 0
	}
}

// drop loses what is on its way, because the link was cut, and appends its buffers to free.
func (l *lane) drop(free []*packet) []*packet {
	for _, pkt := range l.flight[l.head:] {
		l.counters.Cut.add(pkt)
		free = append(free, pkt)
	}
	clear(l.flight)
	l.flight, l.head = l.flight[:0], 0
	return free
}
