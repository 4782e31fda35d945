package sleepstore

import (
	"bytes"
	"errors"
	"io/fs"
	"os"

	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/durable"
)

// maxWaiting limits the packets that are stored for a pod, in bytes. Later ones are dropped, as by a full queue.
const maxWaiting = 16 << 20

func (s Store) packetsFile(uid string) string { return s.path(uid, "data", "waiting.packets") }

// Packets returns the packets that were taken out of a pod's hold, and that it gets when it wakes.
func (s Store) Packets(uid string) (route.Packets, error) {
	f, err := os.Open(s.packetsFile(uid))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	return route.ReadPackets(f)
}

// SetPackets replaces them.
func (s Store) SetPackets(uid string, all route.Packets) error {
	var text bytes.Buffer
	for i := 0; i < len(all) && text.Len() < maxWaiting; i++ {
		_ = all[i : i+1].Write(&text) // a buffer never fails
	}
	if len(all) == 0 {
		return os.RemoveAll(s.packetsFile(uid))
	}
	return durable.Replace(s.packetsFile(uid), text.Bytes(), 0o600)
}

// AddPackets appends to them.
func (s Store) AddPackets(uid string, more route.Packets) error {
	earlier, _ := s.Packets(uid) // a power loss may have cut the file short
	return s.SetPackets(uid, append(earlier, more...))
}
