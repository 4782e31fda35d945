package filesync

import (
	"io"

	"github.com/drover-mesh/drover/agent/internal/sys/disk"
)

// meteredReader counts data that is being written to disk, and checks periodically that it still fits. A sender may send more
// than it announced.
type meteredReader struct {
	r         io.Reader
	check     func() error
	total     int64 // bytes
	unchecked int   // bytes since the last check
	err       error
}

func (m *meteredReader) Read(p []byte) (int, error) {
	if m.err == nil && m.unchecked >= disk.CheckEvery {
		m.unchecked, m.err = 0, m.check()
	}
	if m.err != nil {
		return 0, m.err
	}
	n, err := m.r.Read(p)
	m.count(n)
	return n, err
}

// count records n written bytes.
func (m *meteredReader) count(n int) { m.total, m.unchecked = m.total+int64(n), m.unchecked+n }
