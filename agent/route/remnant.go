package route

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// Remnant is the namespace of a pod that has left, which this host keeps until the pod's orphaned sockets have finished.
type Remnant struct {
	UID     string
	Orphans []Orphan
}

// Verdict says what may become of a remnant.
type Verdict int

// The verdicts.
const (
	// RemnantSends lets the orphans finish.
	RemnantSends Verdict = iota
	// RemnantWaits keeps the output of a pod withheld, if it was at the freeze.
	RemnantWaits
	// RemnantEnds removes the remnant.
	RemnantEnds
)

func remnantDevice(id uint32) string { return fmt.Sprintf("%sr%08x", vethPrefix, id) }

// remnantPath is no pod's path, because a uid can't start with a dot.
func (r *Router) remnantPath(id uint32) string {
	return filepath.Join(r.cfg.NamesDir, fmt.Sprintf("%s.remnant-%08x", namePrefix, id))
}

// withRemnants returns the remnants, and the frozen pods that will become one. The caller holds mu.
func (r *Router) withRemnants() []*endpoint {
	all := slices.Collect(maps.Values(r.remnants))
	for _, ep := range r.pods {
		if ep.remnant != 0 && r.remnants[ep.remnant] == nil {
			all = append(all, ep)
		}
	}
	return all
}

// remnantOf returns the kept orphans that have neither finished nor expired. The caller holds op.
func (r *Router) remnantOf(ep *endpoint) (Remnant, error) {
	out := Remnant{UID: ep.uid}
	all, err := ep.orphans()
	if err != nil {
		return out, err
	}
	err = r.podFilter(ep, func(conn *nftables.Conn) error {
		kept, err := newFlowSets(remnantTables()[0], nil).read(conn)
		for _, o := range all {
			if _, ok := kept[o.Connection]; ok {
				out.Orphans = append(out.Orphans, o)
			}
		}
		return err
	})
	return out, err
}

// detach turns the endpoint of a pod that has left into a remnant, if it has orphans to finish. It gives the namespace and the
// device new names, so that the pod can come back meanwhile. The caller holds op.
func (r *Router) detach(ep *endpoint) (kept bool, err error) {
	if ep.remnant == 0 {
		return false, nil
	}
	path := r.remnantPath(ep.remnant)
	if left, err := r.remnantOf(ep); err != nil || len(left.Orphans) == 0 {
		return false, err
	}
	if err := bindNamespace(path, func() error { return netns.Set(ep.ns) }); err != nil {
		return false, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, removeNamespace(path))
		}
	}()
	// By default the kernel drops an orphan whose peer reads nothing for a few minutes. ICMP errors go to the moved pod.
	patient := []sysctl{{"ipv4/tcp_orphan_retries", "15"}, {"ipv4/tcp_mtu_probing", "1"}}
	if err := inside(ep.ns, func() error { return writeAll(patient) }); err != nil {
		return false, err
	}
	if ep.attached {
		if err := r.stepAside(ep); err != nil {
			return false, err
		}
	}
	if err := r.rename(ep.device, remnantDevice(ep.remnant)); err != nil {
		return false, wrap(err, "renaming its device")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.remnants[ep.remnant] = &endpoint{uid: ep.uid, addrs: ep.addrs, path: path, device: ep.device, ns: ep.ns, pod: ep.pod, state: ep.state}
	ep.gone = true // the remnant has its handles now
	ep.endDeferring()
	return true, nil
}

func (r *Router) rename(device int, name string) error {
	link := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: device}}
	err := r.host.LinkSetName(link, name)
	if errors.Is(err, unix.EBUSY) { // before Linux 6.2 the device must be down
		err = errors.Join(r.host.LinkSetDown(link), r.host.LinkSetName(link, name), r.host.LinkSetUp(link))
	}
	return err
}

// TendRemnants removes the remnants that have finished or expired, and returns the others. It also removes expired detours. judge
// gets a pod's uid and the epoch that was passed to KeepClosing. Call it regularly: it frees resources, but no packet depends on
// it unless output is withheld.
func (r *Router) TendRemnants(ctx context.Context, judge func(uid string, epoch uint64) Verdict) (all []Remnant, err error) {
	r.making.Lock()
	defer r.making.Unlock()
	if err := r.ready(ctx); err != nil {
		return nil, err
	}
	var errs []error
	for _, ep := range r.allRemnants() {
		errs = append(errs, wrap(ep.use(func() error {
			verdict := judge(ep.uid, ep.epoch)
			left, err := r.remnantOf(ep)
			if verdict == RemnantEnds || err == nil && len(left.Orphans) == 0 {
				return r.removeRemnant(ep)
			}
			if all = append(all, left); verdict == RemnantSends && ep.gate != 0 {
				err = errors.Join(err, r.letOut(ep))
			}
			return err
		}), "the closed connections of pod %s", ep.uid))
	}
	for _, ep := range r.endpoints() {
		r.mu.Lock()
		has := ep.hasDetours
		r.mu.Unlock()
		if has {
			errs = append(errs, wrap(ep.use(func() error { return r.expireDetours(ep) }), "the detours of pod %s", ep.uid))
		}
	}
	return all, errors.Join(append(errs, r.redirectToRemnants())...)
}

func (r *Router) allRemnants() []*endpoint {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Values(r.remnants))
}

// letOut ends the withholding of a remnant's output. The queued packets are dropped, because most belong to connections that have
// moved; the orphans send theirs again. The caller holds op.
func (r *Router) letOut(ep *endpoint) error {
	eth0, err := ep.eth0()
	if err != nil {
		return err
	}
	if err := ep.eachBypass(ep.pod.RouteReplace); err != nil {
		return err
	}
	for _, gate := range []byte{1, 2} {
		if err := ep.removeGate(gate, eth0.Attrs().Index); err != nil && !errors.Is(err, unix.ENOENT) {
			return err
		}
	}
	return r.note(ep, func(s *state) { s.gate, s.behind = 0, false })
}

// removeRemnant resets the orphans that are left, and removes the namespace. The caller holds op.
func (r *Router) removeRemnant(ep *endpoint) error {
	// Sockets keep a namespace and their buffers alive. Those that the kernel can't destroy time out.
	if err := inside(ep.ns, sysctl{"ipv4/tcp_orphan_retries", "1"}.write); err != nil {
		return err
	}
	if _, err := ep.disconnect(); err != nil && !errors.Is(err, ErrCannotDisconnect) {
		r.cfg.Log.Warn("could not reset the closed connections of a pod that has left", "pod", ep.uid, "err", err)
	}
	if err := r.host.LinkDel(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: ep.device}}); err != nil && !errors.Is(err, unix.ENODEV) {
		return wrap(err, "removing device %s", remnantDevice(ep.remnant))
	}
	if err := removeNamespace(ep.path); err != nil {
		return err
	}
	r.mu.Lock()
	delete(r.remnants, ep.remnant)
	r.mu.Unlock()
	return ep.close()
}

// removeStrayRemnants removes the names that a killed agent left while it created or removed a remnant.
func (r *Router) removeStrayRemnants() error {
	paths, err := filepath.Glob(filepath.Join(r.cfg.NamesDir, namePrefix+".remnant-*"))
	for _, path := range paths {
		if !slices.ContainsFunc(r.allRemnants(), func(ep *endpoint) bool { return ep.path == path }) {
			err = errors.Join(err, removeNamespace(path))
		}
	}
	return err
}
