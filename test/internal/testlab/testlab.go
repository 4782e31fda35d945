// Package testlab names the labs of tests, so that several test runs can share a machine.
package testlab

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"syscall"
)

// Name returns the name of this process's lab for a purpose of at most 7 characters. If the process is killed, the next lab that
// starts removes this one.
func Name(purpose string) string { return fmt.Sprintf("test-pid-%d-%s", os.Getpid(), purpose) }

// ownedName matches the lab of a test or a drill, and captures the ID of the process that owns it.
var ownedName = regexp.MustCompile(`^(?:test|drill)-pid-([1-9][0-9]{0,6})(?:-|$)`)

// Abandoned reports whether a lab belongs to a test or a drill that has ended.
func Abandoned(name string) bool {
	match := ownedName.FindStringSubmatch(name)
	if match == nil {
		return false
	}
	pid, err := strconv.Atoi(match[1])
	return err == nil && errors.Is(syscall.Kill(pid, 0), syscall.ESRCH)
}
