package gossip

import (
	"bytes"
	"time"
)

// SetLag announces [Member.Lag].
func (m *Mesh) SetLag(lag string) error {
	meta, err := encodeMeta(metadata{Site: m.config.Site, QUIC: m.config.QUIC, Version: m.config.Version, Lag: lag})
	if err != nil || bytes.Equal(*m.meta.Swap(&meta), meta) {
		return err
	}
	_ = m.list.UpdateNode(time.Nanosecond) // its error is only that the broadcast still goes on
	return nil
}
