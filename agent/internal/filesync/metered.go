package filesync

import (
	"io"

	"github.com/drover-mesh/drover/agent/internal/disk"
)

// metered is what is being written to the disk as it is read: how much its sender has said that it would be binds nobody.
type metered struct {
	r      io.Reader
	room   func() error
	all    int64 // bytes
	unseen int   // of them, since room was asked
	err    error
}

func (m *metered) Read(p []byte) (int, error) {
	if m.err == nil && m.unseen >= disk.CheckEvery {
		m.unseen, m.err = 0, m.room()
	}
	if m.err != nil {
		return 0, m.err
	}
	n, err := m.r.Read(p)
	m.count(n)
	return n, err
}

// count notes that so many bytes are written.
func (m *metered) count(n int) { m.all, m.unseen = m.all+int64(n), m.unseen+n }
