package sockets

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/internal/transfer/backlog"
)

// recordImage holds a record. It is among the images of the first container, and exists only if the pod talks to itself, listens
// or has a packet filter.
const recordImage = "sockets.json"

// maxRecordSize limits that image, in bytes.
const maxRecordSize = 256 << 20

// maxRecordValues limits the values in that image, because a decoded value can be 30 times as large as its text.
const maxRecordValues = 1 << 20

// checkRecordSize applies both limits. Commas separate the values, and no string in a record contains one.
func checkRecordSize(text []byte) error {
	if len(text) > maxRecordSize {
		return fmt.Errorf("the connections that wait to be accepted hold too much data: the limit is %d MiB", maxRecordSize>>20)
	}
	if bytes.Count(text, []byte(",")) >= maxRecordValues {
		return errors.New("too many connections and messages wait to be accepted")
	}
	return nil
}

// record is what CRIU's images lack. Checkpoints store it.
type record struct {
	Loopback bool `json:"loopback,omitempty"` // the pod has TCP connections to itself
	Provide  bool `json:"provide,omitempty"`  // a restore must provide unix sockets
	// UnixWaiting is the accept queue of each unix listener, by the listener's inode.
	UnixWaiting map[uint32][]unixWaiting `json:"unix_waiting,omitempty"`
	TCPWaiting  []tcpWaiting             `json:"tcp_waiting,omitempty"`
	Outside     []backlog.Outside        `json:"outside,omitempty"`
	Filter      filter                   `json:"filter,omitzero"`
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
	if err := checkRecordSize(text); err != nil {
		return err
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
	text, err := io.ReadAll(io.LimitReader(f, maxRecordSize+1))
	if err == nil {
		err = checkRecordSize(text)
	}
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil {
		return r, false, fmt.Errorf("reading %s: %w", f.Name(), err)
	}
	return r, true, nil
}
