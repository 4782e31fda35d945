package criu

import (
	"golang.org/x/sys/unix"
)

// look is how often a wait for the kernel looks at its context, in milliseconds.
const look = 20

func readable(fd int) bool {
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	return n > 0
}
