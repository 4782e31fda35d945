package gossip

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/drover-mesh/drover/internal/task"
)

const (
	// firstRetry is the first backoff of a node that found no peer. It doubles up to retryAlone.
	firstRetry = 500 * time.Millisecond
	retryAlone = 10 * time.Second
	// retryLost is how often one missing peer is retried. memberlist forgets dead members after a minute, so a longer partition
	// would otherwise never heal.
	retryLost = 20 * time.Second
	// directJoins is how many peers a lone node joins in any case, since that reaches them sooner than a broadcast. Of the others it
	// joins only those that it still misses.
	directJoins = 8
	// syncPerMember times the number of members is the interval between exchanges of the whole membership. So their cost is the same
	// in any mesh. memberlist's own interval grows only with the logarithm.
	syncPerMember = time.Minute
)

// runJoins retries all addresses while this node has no live peer. Otherwise it periodically retries one missing peer.
func (m *Mesh) runJoins(ctx context.Context) {
	retry := firstRetry
	for {
		missing, alone := m.missing()
		if !alone && len(missing) > 0 {
			missing = missing[rand.IntN(len(missing)):][:1]
		}
		for i, addr := range missing {
			if still, _ := m.missing(); i < directJoins || slices.Contains(still, addr) {
				m.join(ctx, addr)
			}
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

// runSyncs repairs what broadcasts have missed. It hurries while a member is said to lag, because that member may get no pods,
// but less and less as that lasts.
func (m *Mesh) runSyncs(ctx context.Context) {
	for last := time.Now(); task.Sleep(ctx, retryLost); {
		others := slices.DeleteFunc(m.Members(), func(o Member) bool { return o.State != Alive || o.Node == m.config.Node })
		due := time.Since(last) >= syncPerMember*time.Duration(len(others))
		m.mu.Lock()
		due = due || slices.ContainsFunc(others, func(o Member) bool { return o.Lag != "" && time.Since(last) >= time.Since(m.since[o.Node])/4 })
		m.mu.Unlock()
		if due && len(others) > 0 {
			m.join(ctx, others[rand.IntN(len(others))].Gossip)
			last = time.Now()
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
