package tunnel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/drover-mesh/drover/internal/traversal"
)

// keepalive is the persistent keepalive interval that wg(8) recommends. It keeps a tunnel through NAT open, and makes two ends
// handshake as soon as they know each other.
const keepalive = 25 * time.Second

// queue is the length of a device's transmit queue. A pod's held packets leave in one burst, and a user-space device has to be
// scheduled first, so the default of 500 would drop most of them.
const queue = 8192

// setDevice creates and configures an end's device.
func (t *Tunnels) setDevice(ctx context.Context, e *end, mtu int) error {
	name := e.device()
	if err := t.ensure(ctx, e); err != nil {
		return err
	}
	client, err := wgctrl.New()
	if err != nil {
		return fmt.Errorf("opening WireGuard's control: %w", err)
	}
	defer client.Close()
	device, err := client.Device(name)
	if err != nil {
		return fmt.Errorf("reading it: %w", err)
	}
	if device.Type == wgtypes.Userspace {
		if err := t.watch(&e.watched, filepath.Join(controls, name+".sock")); err != nil {
			return err
		}
	}
	if change, needed := e.change(device, t.peers, t.cfg.NAT.Hidden); needed {
		if err := client.ConfigureDevice(name, change); err != nil {
			return fmt.Errorf("configuring it: %w", err)
		}
	}
	met := map[string]peerTimes{}
	for _, p := range device.Peers {
		key := p.PublicKey.String()
		m := e.met[key]
		if m.since.IsZero() {
			m.since = time.Now()
		}
		if !m.last.Equal(p.LastHandshakeTime) {
			m.last, m.noticed = p.LastHandshakeTime, time.Now()
		}
		met[key] = m
	}
	e.met = met
	return raise(name, mtu)
}

// ensure creates the device if it does not exist, or is of the wrong kind. It gives a hidden node's process its plan.
func (t *Tunnels) ensure(ctx context.Context, e *end) error {
	name, hidden := e.device(), t.cfg.NAT.Hidden
	if t.cfg.NAT.RunDir != "" {
		var plan *traversal.Plan
		if hidden {
			plan = t.plan(e)
		}
		_, err := traversal.Call(ctx, t.socketOf(e), plan)
		if findsPaths := !errors.Is(err, traversal.ErrNotRunning); findsPaths && hidden {
			return err
		} else if findsPaths || hidden {
			if err := removeDevice(name); err != nil {
				return err
			}
		}
	}
	link, err := netlink.LinkByName(name)
	if err == nil && t.outdated(link) {
		if err := netlink.LinkDel(link); err != nil {
			return fmt.Errorf("replacing its process: %w", err)
		}
	} else if !errors.As(err, &netlink.LinkNotFoundError{}) {
		return err
	}
	e.unwatch()
	if hidden {
		if err = start(ctx, slices.Concat(t.cfg.Program, []string{"--device", name, "--control", t.socketOf(e)})); err == nil {
			_, err = traversal.Call(ctx, t.socketOf(e), t.plan(e))
		}
		return err
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name = name
	err = netlink.LinkAdd(&netlink.Wireguard{LinkAttrs: attrs})
	if !errors.Is(err, unix.EOPNOTSUPP) {
		return err
	}
	t.cfg.Log.Info("this kernel has no WireGuard: a process does it", "device", name)
	return start(ctx, append(slices.Clone(t.cfg.Program), "--device", name))
}

// outdated reports whether a device belongs to an older release's process, and must carry what that can't: IPv6 beside IPv4, and TCP
// outside VXLAN.
func (t *Tunnels) outdated(link netlink.Link) bool {
	return link.Type() == "tuntap" && link.Attrs().Alias != processAlias &&
		slices.ContainsFunc(t.peers, func(p Peer) bool { return p.Hidden || len(p.Endpoints) > 0 })
}

// endpoint returns where WireGuard sends a peer's first packets, or the zero value. On a hidden node it only names the peer.
func (p Peer) endpoint(port uint16, hidden bool) netip.AddrPort {
	switch {
	case hidden:
	case p.Hidden || p.Unresolved:
		return netip.AddrPort{}
	case len(p.Endpoints) > 0:
		return netip.AddrPortFrom(p.Endpoints[0], port)
	}
	return netip.AddrPortFrom(p.Underlay, port)
}

// change returns the configuration that a device is missing. It leaves correct peers alone, because an update would end their
// sessions.
func (e *end) change(device *wgtypes.Device, peers []Peer, hidden bool) (c wgtypes.Config, needed bool) {
	if device.PrivateKey != e.private {
		c.PrivateKey = &e.private
	}
	if port := int(e.Port); device.ListenPort != port {
		c.ListenPort = &port
	}
	want, aimed := map[wgtypes.Key]wgtypes.PeerConfig{}, map[wgtypes.Key]netip.AddrPort{}
	for _, p := range peers {
		other, ok := p.end(e.Generation)
		key, err := wgtypes.ParseKey(other.Key)
		if !ok || err != nil {
			continue
		}
		config := wgtypes.PeerConfig{
			PublicKey: key, ReplaceAllowedIPs: true, AllowedIPs: []net.IPNet{{IP: p.Underlay.AsSlice(), Mask: net.CIDRMask(32, 32)}},
		}
		if aimed[key] = p.endpoint(other.Port, hidden); aimed[key].IsValid() {
			config.Endpoint, config.PersistentKeepaliveInterval = net.UDPAddrFromAddrPort(aimed[key]), new(keepalive)
		}
		want[key] = config
	}
	for _, have := range device.Peers {
		p, ok := want[have.PublicKey]
		switch {
		case !ok:
			c.Peers = append(c.Peers, wgtypes.PeerConfig{PublicKey: have.PublicKey, Remove: true})
		case p.Endpoint == nil && e.lapsed(have):
			// Only that peer can open the tunnel, and WireGuard would ignore it if its clock has gone back. A new entry has no time.
			c.Peers = append(c.Peers, wgtypes.PeerConfig{PublicKey: have.PublicKey, Remove: true})
		case len(have.AllowedIPs) == 1 && have.AllowedIPs[0].String() == p.AllowedIPs[0].String():
			if delete(want, have.PublicKey); e.misaimed(have, aimed[have.PublicKey]) {
				p.ReplaceAllowedIPs, p.AllowedIPs = false, nil
				c.Peers = append(c.Peers, p)
			}
		}
	}
	e.aimed = aimed
	for _, p := range want {
		c.Peers = append(c.Peers, p)
	}
	return c, c.PrivateKey != nil || c.ListenPort != nil || len(c.Peers) > 0
}

// lapsed reports whether a peer's handshakes have ended. It uses the monotonic clock, so that setting the time ends no session.
func (e *end) lapsed(have wgtypes.Peer) bool {
	m := e.met[have.PublicKey.String()]
	return !m.last.IsZero() && m.last.Equal(have.LastHandshakeTime) && time.Since(m.noticed) > silence
}

// misaimed reports whether a peer needs another endpoint. One that WireGuard has learned stays while it works.
func (e *end) misaimed(have wgtypes.Peer, want netip.AddrPort) bool {
	if !want.IsValid() || have.Endpoint != nil && have.Endpoint.String() == want.String() {
		return false
	}
	before, known := e.aimed[have.PublicKey]
	return known && before != want || time.Since(have.LastHandshakeTime) > silence
}

// raise brings a device up. Reverse path filtering is off, because decrypted packets have the sender's underlay address, which
// is normally routed outside the tunnel.
func raise(name string, mtu int) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	for file, value := range map[string]string{"ipv4/conf/" + name + "/rp_filter": "0", "ipv6/conf/" + name + "/disable_ipv6": "1"} {
		err := os.WriteFile(filepath.Join("/proc/sys/net", file), []byte(value), 0)
		if err != nil && !errors.Is(err, os.ErrNotExist) { // without IPv6 there is nothing to switch off
			return err
		}
	}
	if link.Attrs().MTU != mtu {
		if err := netlink.LinkSetMTU(link, mtu); err != nil {
			return fmt.Errorf("setting its MTU to %d: %w", mtu, err)
		}
	}
	if link.Attrs().TxQLen < queue {
		if err := netlink.LinkSetTxQLen(link, queue); err != nil {
			return fmt.Errorf("lengthening its queue: %w", err)
		}
	}
	if link.Attrs().RawFlags&unix.IFF_UP != 0 {
		return nil
	}
	return netlink.LinkSetUp(link)
}

// watch signals Due when a process exits. It detects that through a connection to its control socket.
func (t *Tunnels) watch(e *watched, socket string) error {
	if e.control != nil {
		return nil
	}
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return fmt.Errorf("reaching its process: %w", err)
	}
	e.control = conn
	t.watches.Go(func() {
		_, err := io.Copy(io.Discard, conn)
		if errors.Is(err, net.ErrClosed) {
			return // by unwatch
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		if e.control == conn {
			e.unwatch()
			t.checked = time.Time{}
		}
		t.wake()
	})
	return nil
}

func (e *watched) unwatch() {
	if e.control != nil {
		_ = e.control.Close() // nothing was written
		e.control = nil
	}
}
