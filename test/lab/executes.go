package lab

import (
	"strconv"

	"github.com/drover-mesh/drover/internal/runc"
)

// Executes reports whether a process may execute its own instructions: it is not stopped, traced, killed or dead.
func Executes(pid string) bool {
	n, err := strconv.Atoi(pid)
	return err == nil && runc.Executes(n)
}
