package gossip

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"
)

const (
	// firstRetry is the first backoff of a node that found no peer. It doubles up to retryAlone.
	firstRetry = 500 * time.Millisecond
	retryAlone = 10 * time.Second
	// retryLost is how often one missing peer is retried. memberlist forgets dead members after a minute, so a longer partition
	// would otherwise never heal.
	retryLost = 20 * time.Second
)

// runJoins retries all addresses while this node has no live peer. Otherwise it periodically retries one missing peer.
func (m *Mesh) runJoins(ctx context.Context) {
	retry := firstRetry
	for {
		missing, alone := m.missing()
		if !alone && len(missing) > 0 {
			missing = missing[rand.IntN(len(missing)):][:1]
		}
		for _, addr := range missing {
			m.join(ctx, addr)
		}
		wait := retryLost
		if _, alone := m.missing(); alone {
			wait, retry = retry, min(2*retry, retryAlone)
		} else {
			retry = firstRetry
		}
		if !m.sleep(ctx, wait) {
			return
		}
	}
}

// sleep waits until wait has passed or this node loses its last peer. It returns false if ctx has ended.
func (m *Mesh) sleep(ctx context.Context, wait time.Duration) bool {
	_, was := m.missing()
	watch, stop := context.WithTimeout(ctx, wait)
	defer stop()
	for range m.Watch(watch) {
		if _, alone := m.missing(); alone && !was {
			break
		}
	}
	return ctx.Err() == nil
}

// missing returns the known gossip addresses that have no live peer, and whether there is no live peer at all.
func (m *Mesh) missing() (addrs []netip.AddrPort, alone bool) {
	addrs = slices.Clone(m.config.Join)
	if m.config.Known != nil {
		for _, addr := range m.config.Known() {
			if !slices.Contains(addrs, addr) {
				addrs = append(addrs, addr)
			}
		}
	}
	var live []netip.AddrPort
	for _, member := range m.Members() {
		switch {
		case member.Node == m.config.Node, member.State == Alive:
			live = append(live, member.Gossip)
		case member.State == Dead && !slices.Contains(addrs, member.Gossip):
			addrs = append(addrs, member.Gossip)
		}
	}
	addrs = slices.DeleteFunc(addrs, func(a netip.AddrPort) bool { return slices.Contains(live, a) })
	return addrs, len(live) <= 1
}

func (m *Mesh) join(ctx context.Context, addr netip.AddrPort) {
	if ctx.Err() != nil {
		return
	}
	if _, err := m.list.Join([]string{addr.String()}); err != nil && ctx.Err() == nil {
		m.limited.join(addr, err)
	}
}
