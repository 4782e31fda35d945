// Package waits keeps the system calls that a pod's threads sleep in from failing with EINTR when the pod is stopped. CRIU's
// part of that is configs/criu/waits.patch.
package waits

import (
	"os"
	"strconv"
	"strings"
)

// call is a system call that a thread is in.
type call struct {
	number uint64
	args   [6]uint64
}

// currentCall returns the call that a thread is blocked in; see proc_pid_syscall(5).
func currentCall(tid int) (_ call, blocked bool) { return parseCall(callLine(tid)) }

// running is the line of a thread that is on a CPU or waits for one.
const running = "running\n"

// outsideCall begins the line of a thread that is blocked, but not in a call.
const outsideCall = "-1 "

func callLine(tid int) string {
	text, _ := os.ReadFile("/proc/" + strconv.Itoa(tid) + "/syscall") // empty if the thread has exited
	return string(text)
}

func parseCall(line string) (c call, ok bool) {
	words := strings.Fields(line)
	if len(words) <= len(c.args) {
		return call{}, false
	}
	var err error
	c.number, err = strconv.ParseUint(words[0], 10, 64)
	for i := 0; i < len(c.args) && err == nil; i++ {
		c.args[i], err = strconv.ParseUint(words[1+i], 0, 64)
	}
	return c, err == nil
}

// Fragile reports whether a thread sleeps in a call that an unpatched CRIU ends with EINTR or starts again. Calls on a socket
// are left out, because few sockets have a timeout.
func Fragile(tid int) bool {
	c, blocked := currentCall(tid)
	return blocked && (c.hasDeadline() || endless(c.number, c.args[2], c.args[3], c.args[4]))
}
