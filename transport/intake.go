package transport

import (
	"runtime"
	"time"
)

const (
	// intakeStep is the number of datagrams between two checks of how many are queued for their connections. intakeLimit is how
	// many may be queued. Together with the datagrams not counted yet, they stay below quic-go's
	// protocol.MaxConnUnprocessedPackets, 256.
	intakeStep  = 48
	intakeLimit = 128
	// intakeTimeout limits a wait for the queues to drain. It is a few time slices of a busy CPU.
	intakeTimeout = 10 * time.Millisecond
	// intakeRest is how long waiting is turned off after a wait timed out. Junk packets thus cost at most a tenth of the time.
	intakeRest = 10 * intakeTimeout
)

// intake keeps a socket from being read faster than its connections process packets. quic-go reads everything available and
// drops what does not fit in a connection's queue, which holds 3 ms at 1 Gbit/s. The sender treats those drops as congestion,
// although the socket buffer could have held 60 ms.
type intake struct {
	processed func() uint64 // total datagrams processed by all connections

	unseen  int       // datagrams since the last check
	checked time.Time // time of the last check
	due     uint64    // the value of processed once the queues are empty
	rests   time.Time // waiting is turned off until this time
}

// admit counts n datagrams and waits until quic-go can queue them.
func (in *intake) admit(n int) {
	if in.unseen += n; in.unseen < intakeStep {
		return
	}
	now := time.Now()
	in.due = max(in.due+uint64(in.unseen), in.processed())
	if now.Sub(in.checked) > intakeRest || now.Before(in.rests) || !in.await(now) {
		in.due = in.processed() // the remaining datagrams belonged to no connection
	}
	in.unseen, in.checked = 0, now
}

func (in *intake) await(since time.Time) (room bool) {
	for yielded := false; in.due > in.processed()+intakeLimit; yielded = true {
		switch {
		case !yielded: // usually a connection is waiting for this same CPU
			runtime.Gosched()
		case time.Since(since) < intakeTimeout:
			time.Sleep(intakeTimeout / 100)
		default:
			in.rests = time.Now().Add(intakeRest)
			return false
		}
	}
	return true
}
