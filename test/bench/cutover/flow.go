package cutover

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// flow is a stream of numbered datagrams to the pod, which sends each back.
type flow struct {
	conn *net.UDPConn
	stop chan struct{}
	done sync.WaitGroup

	mu      sync.Mutex
	all     []datagram // by number
	highest uint64     // number that was answered
	late    int64      // answers that came after one to a later datagram
	marked  int
}

// datagram is one of them; times are in nanoseconds since 1970.
type datagram struct {
	sent   int64
	served int64 // when the pod had it; 0: no answer has come
}

// openFlow begins to send, so many a second.
func openFlow(ctx context.Context, p path, perSecond int) (*flow, error) {
	conn, err := p.connect(ctx, "udp4")
	if err != nil {
		return nil, err
	}
	f := &flow{conn: conn.(*net.UDPConn), stop: make(chan struct{})}
	if err := f.widen(); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	f.done.Go(f.receive)
	if perSecond > 0 {
		f.done.Go(func() { f.send(time.Second / time.Duration(perSecond)) })
	}
	return f, nil
}

// widen makes room for all answers to come at once, so that what is lost was lost on the way.
func (f *flow) widen() error {
	raw, err := f.conn.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) { failed = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20) })
	return errors.Join(err, failed)
}

func (f *flow) send(every time.Duration) {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	buf := make([]byte, 64)
	begun := time.Now()
	for n := uint64(0); ; {
		select {
		case <-f.stop:
			return
		case <-tick.C:
		}
		for ; n < uint64(time.Since(begun)/every); n++ {
			binary.BigEndian.PutUint64(buf, n)
			f.mu.Lock()
			f.all = append(f.all, datagram{sent: time.Now().UnixNano()})
			f.mu.Unlock()
			_, _ = f.conn.Write(buf) // what does not leave gets no answer
		}
	}
}

func (f *flow) receive() {
	buf := make([]byte, 64)
	for {
		n, err := f.conn.Read(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil || n < 16 { // an ICMP error, for a datagram that gets no answer
			continue
		}
		f.note(binary.BigEndian.Uint64(buf), int64(binary.BigEndian.Uint64(buf[8:])))
	}
}

func (f *flow) note(n uint64, served int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n >= uint64(len(f.all)) {
		return
	}
	f.all[n].served = served
	if n < f.highest {
		f.late++
	}
	f.highest = max(f.highest, n)
}

func (f *flow) close() error {
	close(f.stop)
	err := f.conn.Close()
	f.done.Wait()
	return err
}

func (f *flow) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.all)
}

// mark begins what window returns.
func (f *flow) mark() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.marked = len(f.all)
}

// window returns the answered ones of those that were sent since mark.
func (f *flow) window() (answered []datagram) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, d := range f.all[f.marked:] {
		if d.served != 0 {
			answered = append(answered, d)
		}
	}
	return answered
}

// until counts the datagrams before a number, those of them without an answer, and all answers that came late.
func (f *flow) until(number int) (sent, lost, late int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, d := range f.all[:number] {
		lost += int64(more(d.served == 0))
	}
	return int64(number), lost, f.late
}
