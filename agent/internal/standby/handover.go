package standby

import (
	"context"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/internal/memsync"
	"github.com/drover-mesh/drover/agent/migrate"
)

// Latest is the latest standby of a pod that is about to move, if its memory can be continued, and "" otherwise. A renewal that is on its way is
// waited for: that takes no longer than to send as much once more. omits is that of its [pagedLog].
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
		case <-time.After(notBefore):
		case <-ctx.Done():
			return "", omits
		}
	}
}

// TakeMemory gives the memory of a pod away that continues a standby. The next one begins anew.
func (m *Manager) TakeMemory(uid, standby string) (*memsync.Sender, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.renewals[uid]
	if r == nil || r.running || r.chain == nil || r.chain.Last.Name != standby {
		return nil, fmt.Errorf("standby %s isn't the latest any more", standby)
	}
	l := r.chain.Memory.Sender
	r.chain.Memory = nil
	m.endChain(r)
	return l, nil
}
