package testapp

import (
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// redialers is how many short connections are under way at a time.
const redialers = 4

// redial keeps opening connections to a counter, each for one increment, until it is called with "". The first failure is recorded.
func (s *Server) redial(address string) {
	s.locked(func() { s.redialing = address != "" })
	if address == "" {
		s.redialers.Wait()
		return
	}
	for range redialers {
		s.redialers.Go(func() {
			for again := true; again; time.Sleep(interval) {
				began := time.Now()
				err := askOnce(address)
				s.locked(func() {
					if r := &s.state.Redialed; err == nil {
						r.Answers++
					} else if r.Broken == "" {
						r.Broken = fmt.Sprintf("%v, opened at %s", err, began.Format(time.StampMilli))
					}
					again = s.redialing
				})
			}
		})
	}
}

func askOnce(address string) error {
	conn, err := net.DialTimeout("tcp", address, answerTimeout/4)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(answerTimeout / 4)) // these fail only if the read does
	_, _ = conn.Write([]byte("+\n"))
	_ = conn.(*net.TCPConn).CloseWrite()
	answer, err := io.ReadAll(conn)
	if err == nil && !strings.HasSuffix(string(answer), " 1\n") {
		err = fmt.Errorf("%s answered %q to %s", address, answer, conn.LocalAddr())
	}
	return err
}
