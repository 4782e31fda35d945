package transport

import (
	"runtime"
	"time"
)

const (
	// intakeStep is after how many datagrams it is looked how many of them wait for their connections, and intakeLimit how many may. With
	// those that were not counted yet they stay below quic-go's protocol.MaxConnUnprocessedPackets, 256.
	intakeStep  = 48
	intakeLimit = 128
	// intakePatience bounds a wait for them: some slices of a busy processor.
	intakePatience = 10 * time.Millisecond
	// intakeRest is for how long nothing is waited for after a wait in vain. So garbage costs a tenth of the time at most.
	intakeRest = 10 * intakePatience
)

// intake keeps a socket from being read faster than its connections work. quic-go reads all that is there, and drops what a connection has
// no room for: 3 ms of 1 Gbit/s. The sender takes that for congestion, though the socket had room for 60 ms.
type intake struct {
	processed func() uint64 // datagrams that all connections have taken, ever

	unseen int       // datagrams since it was last looked
	looked time.Time // when that was
	due    uint64    // what processed is when none waits
	rests  time.Time // until when nothing is waited for
}

// admit counts datagrams for quic-go, and returns when it has room for them.
func (in *intake) admit(n int) {
	if in.unseen += n; in.unseen < intakeStep {
		return
	}
	now := time.Now()
	in.due = max(in.due+uint64(in.unseen), in.processed())
	if now.Sub(in.looked) > intakeRest || now.Before(in.rests) || !in.await(now) {
		in.due = in.processed() // the others were for no connection
	}
	in.unseen, in.looked = 0, now
}

func (in *intake) await(since time.Time) (room bool) {
	for yielded := false; in.due > in.processed()+intakeLimit; yielded = true {
		switch {
		case !yielded: // as a rule a connection waits for this very processor
			runtime.Gosched()
		case time.Since(since) < intakePatience:
			time.Sleep(intakePatience / 100)
		default:
			in.rests = time.Now().Add(intakeRest)
			return false
		}
	}
	return true
}
