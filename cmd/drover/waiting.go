package main

import (
	"fmt"
	"io"
	"sync/atomic"

	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
)

// waiting runs a call that reports no progress. On a terminal it shows the status and the elapsed time meanwhile.
func (c *cli) waiting(at func() string, call func() error) error {
	if c.width == nil || c.structured() {
		return call()
	}
	s := &ui.Screen{Out: c.out, Width: c.width}
	return s.Wait(at, call)
}

// upload is a reader that counts the bytes sent.
type upload struct {
	io.ReadCloser
	total int64 // in bytes; 0 if unknown
	sent  atomic.Int64
	whole atomic.Bool
}

// Read implements [io.Reader].
func (u *upload) Read(p []byte) (int, error) {
	n, err := u.ReadCloser.Read(p)
	u.sent.Add(int64(n))
	if err != nil {
		u.whole.Store(true)
	}
	return n, err
}

// String describes the progress.
func (u *upload) String() string {
	sent := u.sent.Load()
	switch {
	case u.whole.Load():
		return units.Size(sent) + " sent, unpacking"
	case u.total > 0:
		return fmt.Sprintf("%s of %s (%d %%)", units.Size(sent), units.Size(u.total), min(100*sent/u.total, 100))
	}
	return units.Size(sent)
}
