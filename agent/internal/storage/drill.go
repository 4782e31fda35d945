package storage

import "golang.org/x/sys/unix"

// FullFIFO is in the run directory. While a drill's fault holds it open, the store counts as full, and writes a byte to it for
// each refusal.
const FullFIFO = "faults/store-full"

// CheckDrill returns an [OverLimitError] while a drill makes the store count as full.
func (q *Quota) CheckDrill(what string) error {
	// The open fails without a reader.
	if fd, err := unix.Open(q.Node.RunPath(FullFIFO), unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err == nil {
		defer unix.Close(fd)
		_, _ = unix.Write(fd, []byte{0})
		return &OverLimitError{node: q.Node.Name, what: what, drill: true}
	}
	return nil
}
