package sleeper

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/custody/sleepstore"
	"github.com/drover-mesh/drover/agent/internal/network/doorbell"
	"github.com/drover-mesh/drover/agent/internal/transfer/sockets"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// sleeping is what stays in memory of a sleeping pod.
type sleeping struct {
	since       time.Time
	memory      int64 // that it needs to wake
	bytes       int64 // on disk
	connections map[[2]netip.AddrPort]sockets.Connection
	standIn     *route.StandIn
}

// Ring takes a packet from the doorbell.
func (m *Manager) Ring(uid string, p doorbell.Packet, sent bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e := m.pods[uid]; e != nil && (sent || !e.answers(p)) {
		e.disturb(p.Describe(sent))
	}
}

// Missed makes up for packets that the doorbell has not reported.
func (m *Manager) Missed() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range m.pods {
		if e.recheck = true; e.asleep == nil {
			e.disturb("packets that may have gone unreported")
		}
		e.poke.Notify()
	}
}

// answers handles a packet for which a pod need not wake.
func (e *entry) answers(p doorbell.Packet) bool {
	if p.Notice || p.Protocol == unix.IPPROTO_TCP && slices.Contains(e.policy.Ports, p.To.Port()) {
		return true
	}
	if e.asleep == nil { // it is falling asleep or waking, and the peer tries again
		return p.Bare
	}
	c, known := e.asleep.connections[[2]netip.AddrPort{p.To, p.From}]
	reply, handled := p.Answer(c.Next, c.Window)
	return known && handled && (reply == nil || e.asleep.standIn.Send(p.From.Addr(), reply) == nil)
}

// disturb keeps a pod awake, or has it woken.
func (e *entry) disturb(what string) {
	e.active = event{time.Now(), what}
	if e.interrupt != nil {
		e.interrupt(errors.New(what))
	}
	if e.wanted == "" { // cleared when it begins to fall asleep
		e.wanted = what
		e.poke.Notify()
	}
}

// adopt sets up the network of a locked pod that has just fallen asleep or arrived, or that an earlier agent has left. It looks
// through the packets that wait already.
func (m *Manager) adopt(ctx context.Context, e *entry, p state.Pod) error {
	r, err := m.Store.Record(p.UID)
	if err != nil {
		return err
	}
	_, err = m.Router.Namespace(p.UID)
	rebooted := errors.Is(err, route.ErrNoPod)
	if _, err := m.Router.Prepare(ctx, p, true); err != nil {
		return err
	}
	if err := m.vacate(ctx, p, r); err != nil {
		return err
	}
	s := &sleeping{since: r.Since, memory: r.Facts.MemoryBytes, bytes: r.Bytes, connections: map[[2]netip.AddrPort]sockets.Connection{}}
	for _, c := range r.Connections {
		s.connections[[2]netip.AddrPort{c.Local, c.Remote}] = c
	}
	if s.standIn, err = m.Router.OpenStandIn(p.UID); err != nil {
		return err
	}
	m.setAsleep(e, s)
	err = errors.Join(m.watch(e, true), m.sift(e, p))
	if rebooted {
		err = errors.Join(err, m.Source.Flows.Load(p, m.Store.Data(p.UID)))
	}
	if err != nil { // awake it needs none of this
		m.with(func() { e.disturb("a failure to watch its packets: " + err.Error()) })
	}
	_ = m.Store.Evict(p.UID) // the kernel evicts it when it needs the memory
	return nil
}

// vacate removes whatever is left of a sleeping pod's processes. It is idempotent.
func (m *Manager) vacate(ctx context.Context, p state.Pod, r sleepstore.Record) error {
	if err := m.Router.Vacate(p.UID); err != nil { // first, or their sockets would linger
		return err
	}
	return errors.Join(m.Driver.Vacate(ctx, p.UID, r.History), m.Source.Forget(ctx, m.dumpPlan(p)))
}

// sift answers the keep-alives among the packets that wait, and has the pod woken for any other.
func (m *Manager) sift(e *entry, p state.Pod) error {
	all, _ := m.Store.Packets(p.UID) // a power loss may have cut the file short
	held, err := m.Router.TakeHeld(p.UID)
	all = append(all, held...)
	var kept route.Packets
	m.with(func() {
		for i := range all {
			if packet := doorbell.Parse(all.IP(i)); !e.answers(packet) {
				e.disturb(packet.Describe(false))
				kept = append(kept, all[i])
			}
		}
	})
	return errors.Join(err, m.Store.SetPackets(p.UID, kept))
}

func (m *Manager) setAsleep(e *entry, s *sleeping) {
	m.with(func() {
		if s, e.asleep, e.recheck = e.asleep, s, false; s == nil { // any failure so far was one of adopt
			e.failure, e.failures = failure{}, 0
		}
	})
	if s != nil {
		m.Target.Tasks.Go(func(context.Context) { _ = s.standIn.Close() }) // it has no unsent data
	}
	e.changed.Notify()
	m.Changed.Notify()
}

func (m *Manager) setAwake(e *entry) {
	m.with(func() { e.needsRoom, e.failure, e.failures, e.cpu = time.Time{}, failure{}, 0, cpuSample{} })
	m.setAsleep(e, nil)
}
