//go:build !amd64

package memory

import "golang.org/x/sys/unix"

// canInject reports that system calls can't be injected on this architecture yet, so write-protect tracking is unavailable.
const canInject = false

var syscallInstruction [1]byte

type scratch struct{}

func treat(v *victim, _ *scratch) bool {
	v.errno = int64(unix.EOPNOTSUPP)
	return true
}
