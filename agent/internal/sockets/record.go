package sockets

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
)

// recordImage holds a record. It is among the images of the first container, and exists only if the pod talks to itself.
const recordImage = "sockets.json"

// maxRecordSize limits that image, in bytes.
const maxRecordSize = 256 << 20

// record is what CRIU's images lack. Checkpoints store it.
type record struct {
	Loopback bool `json:"loopback,omitempty"` // the pod has TCP connections to itself
	Provide  bool `json:"provide,omitempty"`  // a restore must provide unix sockets
	// UnixWaiting is the accept queue of each unix listener, by the listener's inode.
	UnixWaiting map[uint32][]unixWaiting `json:"unix_waiting,omitempty"`
	TCPWaiting  []tcpWaiting             `json:"tcp_waiting,omitempty"`
}

// unixWaiting is a unix connection that was not accepted yet.
type unixWaiting struct {
	UID      uint32   `json:"uid"` // of the client
	GID      uint32   `json:"gid"`
	Messages [][]byte `json:"messages,omitempty"`
}

// tcpWaiting is a TCP connection within the pod that was not accepted yet.
type tcpWaiting struct {
	Client   netip.AddrPort `json:"client"`
	Server   netip.AddrPort `json:"server"`
	Data     []byte         `json:"data,omitempty"`     // all that the client has written
	Shutdown bool           `json:"shutdown,omitempty"` // the client will write no more
}

func (p Pod) recordPath() string { return filepath.Join(p.Containers[0].Images, recordImage) }

func (p Pod) writeRecord(r record) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if len(text) > maxRecordSize {
		return fmt.Errorf("the connections that wait to be accepted hold too much data: %d MiB", len(text)>>20)
	}
	return os.WriteFile(p.recordPath(), text, 0o600)
}

func (p Pod) readRecord() (r record, found bool, err error) {
	f, err := os.Open(p.recordPath())
	if errors.Is(err, os.ErrNotExist) {
		return r, false, nil
	}
	if err != nil {
		return r, false, err
	}
	defer f.Close()
	if err := json.NewDecoder(io.LimitReader(f, maxRecordSize)).Decode(&r); err != nil {
		return r, false, fmt.Errorf("reading %s: %w", f.Name(), err)
	}
	return r, true, nil
}
