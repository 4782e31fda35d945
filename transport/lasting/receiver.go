package lasting

import (
	"io"
	"os"
	"sync"
	"time"

	"github.com/drover-mesh/drover/transport/wire"
)

// Receiver is the receiving end of a stream. A single goroutine reads it and sends the answer.
type Receiver struct {
	lost func(error) bool
	wait time.Duration

	writing sync.Mutex // keeps the frames on a connection in order; taken before mu

	mu      sync.Mutex
	changed *sync.Cond    // signals changes to the fields below
	conn    io.ReadWriter // nil while there is none
	turn    int           // incremented when a connection is attached or detached; data from an old connection is ignored
	late    *time.Timer
	pause   *time.Timer // acknowledges the last bytes before a pause
	taken   int64       // bytes read so far
	told    int64       // bytes acknowledged to the sender
	answer  []byte
	err     error // why the stream has ended
}

// NewReceiver creates a stream. Data flows once [Receiver.Carry] supplies a connection. If the connection fails and lost
// reports the error as retryable, the stream waits up to wait for a new connection.
func NewReceiver(lost func(error) bool, wait time.Duration) *Receiver {
	r := &Receiver{lost: lost, wait: wait, late: time.NewTimer(wait)}
	r.changed = sync.NewCond(&r.mu)
	r.pause = time.AfterFunc(ackDelay, r.acknowledge)
	return r
}

// Carry moves the stream to conn, replacing the previous connection. It returns when conn is no longer needed. The caller then
// closes conn.
func (r *Receiver) Carry(conn io.ReadWriter) error {
	turn, taken := r.vacate()
	if err := writeTaken(conn, taken); err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.turn == turn {
			r.await(err)
		}
		return err
	}
	if answer := r.use(conn, turn); answer != nil {
		r.writing.Lock()
		defer r.writing.Unlock()
		return wire.WriteFrame(conn, frameAnswer, answer)
	}
	return nil
}

// vacate detaches the stream from its connection. The sender will resend whatever is still in flight there.
func (r *Receiver) vacate() (turn int, taken int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leave()
	return r.turn, r.taken
}

// leave is vacate with r.mu held.
func (r *Receiver) leave() {
	r.conn = nil
	r.turn++
	r.late.Stop()
	r.changed.Broadcast()
}

// await detaches the connection and starts a timer. If no new connection arrives in time, the stream fails with why. r.mu must
// be held.
func (r *Receiver) await(why error) {
	r.leave()
	turn := r.turn
	r.late = time.AfterFunc(r.wait, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.turn == turn && r.err == nil {
			r.err = why
			r.changed.Broadcast()
		}
	})
}

// use attaches conn and waits until it is replaced or the answer is ready. It returns the answer if conn should carry it.
func (r *Receiver) use(conn io.ReadWriter, turn int) (answer []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.turn == turn {
		r.conn = conn
		r.changed.Broadcast()
	}
	for r.turn == turn && r.answer == nil {
		r.changed.Wait()
	}
	if r.turn != turn {
		return nil
	}
	return r.answer
}

// Read returns each byte that the sender wrote exactly once, across reconnections. It returns io.EOF after the last byte.
func (r *Receiver) Read(p []byte) (int, error) {
	for {
		conn, turn, err := r.current()
		if err != nil {
			return 0, err
		}
		n, err := conn.Read(p)
		ours, due := r.took(turn, n, err)
		if due {
			r.acknowledge()
		}
		switch {
		case ours && n > 0: // the next Read gets the error again
			return n, nil
		case ours:
			return 0, err
		}
	}
}

func (r *Receiver) current() (io.ReadWriter, int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.conn == nil && r.err == nil {
		r.changed.Wait()
	}
	return r.conn, r.turn, r.err
}

// took records the result of a read. ours is false if the result must be ignored. due asks for an acknowledgement.
func (r *Receiver) took(turn, n int, err error) (ours, due bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.turn != turn {
		return false, false
	}
	if n == 0 && err != nil && r.lost(err) {
		r.await(err)
		return false, false
	}
	r.taken += int64(n)
	r.pause.Reset(ackDelay)
	return true, r.taken-r.told >= ackAfter
}

// acknowledge tells the sender how much has been read, unless it knows.
func (r *Receiver) acknowledge() {
	r.writing.Lock()
	defer r.writing.Unlock()
	r.mu.Lock()
	conn, taken, news := r.conn, r.taken, r.taken > r.told && r.answer == nil
	r.told = taken // a new connection begins with it
	r.mu.Unlock()
	if conn != nil && news {
		_ = writeTaken(conn, taken) // if this fails, the next Read fails too
	}
}

// Answer ends the stream, even if it was not read to the end. The sender gets the answer on the current or a later connection.
func (r *Receiver) Answer(b []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.answer = append([]byte{}, b...)
	r.changed.Broadcast()
}

// Close abandons the stream and wakes a blocked Read.
func (r *Receiver) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err == nil {
		r.err = os.ErrClosed
	}
	r.leave()
	return nil
}
