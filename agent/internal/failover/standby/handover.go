package standby

import (
	"context"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/migrate"
)

// Latest returns the name of the latest standby of a pod that is about to move, and which memory its images omit. The name is
// empty unless the move can continue from that standby's memory. Latest waits for a renewal in progress, because that is no
// slower than sending the same data again.
func (m *Manager) Latest(ctx context.Context, uid string) (name string, omits migrate.Omissions) {
	ctx, cancel := context.WithTimeout(ctx, linkTimeout)
	defer cancel()
	for {
		m.mu.Lock()
		r := m.renewals[uid]
		if r == nil || !r.running {
			defer m.mu.Unlock()
			if r == nil || r.chain == nil || r.chain.Pending || r.chain.Memory == nil || r.chain.Memory.Sender == nil {
				return "", omits
			}
			if c, err := m.Driver.Layout(uid); err != nil || !r.chain.Memory.Fits(memsync.Containers(c)) {
				return "", omits
			}
			return r.chain.Last.Name, r.chain.Memory.Omissions
		}
		m.mu.Unlock()
		select {
		case <-time.After(minWait):
		case <-ctx.Done():
			return "", omits
		}
	}
}

// TakeMemory hands the memory sender of a standby to a move that continues from it. The next standby is then a full one.
func (m *Manager) TakeMemory(uid, standby string) (*memsync.Sender, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.renewals[uid]
	if r == nil || r.running || r.chain == nil || r.chain.Last.Name != standby {
		return nil, fmt.Errorf("standby %s is no longer the latest", standby)
	}
	chain := r.chain.Memory.Sender
	r.chain.Memory = nil
	m.endChain(r)
	return chain, nil
}
