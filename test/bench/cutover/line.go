package cutover

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/task"
)

// think is what a client waits between an answer and its next question.
const think = 20 * time.Millisecond

// line is one TCP connection, over which a client asks, waits for the answer, thinks, and asks again.
type line struct {
	conn net.Conn

	mu     sync.Mutex
	asked  time.Time // the present question; zero while it thinks
	all    []exchange
	broken bool
}

// exchange is a question and its answer.
type exchange struct{ asked, answered time.Time }

func openLine(ctx context.Context, p path) (*line, error) {
	l := &line{}
	limit, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for {
		var err error
		if l.conn, err = p.connect(limit, "tcp4"); err == nil {
			break
		}
		if task.Pause(limit, 20*time.Millisecond) != nil { // the pod was only just started
			return nil, err
		}
	}
	go l.ask()
	return l, nil
}

// ask ends with the connection.
func (l *line) ask() {
	buf := make([]byte, 8)
	for n := uint64(0); ; n++ {
		binary.BigEndian.PutUint64(buf, n)
		asked := time.Now()
		l.mu.Lock()
		l.asked = asked
		l.mu.Unlock()
		_, err := l.conn.Write(buf)
		if err == nil {
			_, err = io.ReadFull(l.conn, buf)
		}
		l.mu.Lock()
		if err != nil || binary.BigEndian.Uint64(buf) != n {
			l.broken = true
			l.mu.Unlock()
			return
		}
		l.all, l.asked = append(l.all, exchange{asked, time.Now()}), time.Time{}
		l.mu.Unlock()
		time.Sleep(think)
	}
}

func (l *line) forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = nil
}

// exchanges returns those since forget; the last one may lack its answer until now.
func (l *line) exchanges() []exchange {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := append([]exchange(nil), l.all...)
	if !l.asked.IsZero() {
		all = append(all, exchange{l.asked, time.Now()})
	}
	return all
}

// health returns how many segments the client's kernel has sent again, and whether the connection broke or gave a wrong answer.
func (l *line) health() (retransmits int64, broken bool) {
	if raw, err := l.conn.(*net.TCPConn).SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				retransmits = int64(info.Total_retrans)
			}
		})
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return retransmits, l.broken
}
