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
	if err := t.ensure(ctx, name); err != nil {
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
		if err := t.watch(e); err != nil {
			return err
		}
	}
	if change, needed := e.change(device, t.peers); needed {
		if err := client.ConfigureDevice(name, change); err != nil {
			return fmt.Errorf("configuring it: %w", err)
		}
	}
	met := map[string]peerTimes{}
	for _, p := range device.Peers {
		key := p.PublicKey.String()
		met[key] = peerTimes{since: e.met[key].since, last: p.LastHandshakeTime}
		if e.met[key].since.IsZero() {
			met[key] = peerTimes{since: time.Now(), last: p.LastHandshakeTime}
		}
	}
	e.met = met
	return raise(name, mtu)
}

// ensure creates the device if it does not exist.
func (t *Tunnels) ensure(ctx context.Context, name string) error {
	_, err := netlink.LinkByName(name)
	if !errors.As(err, &netlink.LinkNotFoundError{}) {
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

// change returns the configuration that a device is missing. It leaves correct peers alone, because an update would end their
// sessions.
func (e *end) change(device *wgtypes.Device, peers []Peer) (c wgtypes.Config, needed bool) {
	if device.PrivateKey != e.private {
		c.PrivateKey = &e.private
	}
	if port := int(e.Port); device.ListenPort != port {
		c.ListenPort = &port
	}
	want := map[wgtypes.Key]wgtypes.PeerConfig{}
	for _, p := range peers {
		other, ok := p.end(e.Generation)
		key, err := wgtypes.ParseKey(other.Key)
		if !ok || err != nil {
			continue
		}
		every := keepalive
		want[key] = wgtypes.PeerConfig{
			PublicKey: key, Endpoint: net.UDPAddrFromAddrPort(netip.AddrPortFrom(p.Underlay, other.Port)),
			PersistentKeepaliveInterval: &every, ReplaceAllowedIPs: true,
			AllowedIPs: []net.IPNet{{IP: p.Underlay.AsSlice(), Mask: net.CIDRMask(32, 32)}},
		}
	}
	for _, have := range device.Peers {
		p, ok := want[have.PublicKey]
		switch {
		case !ok:
			c.Peers = append(c.Peers, wgtypes.PeerConfig{PublicKey: have.PublicKey, Remove: true})
		case len(have.AllowedIPs) == 1 && have.AllowedIPs[0].String() == p.AllowedIPs[0].String():
			delete(want, have.PublicKey)
		}
	}
	for _, p := range want {
		c.Peers = append(c.Peers, p)
	}
	return c, c.PrivateKey != nil || c.ListenPort != nil || len(c.Peers) > 0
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

// watch signals Due when the process of a user-space device exits. It detects that through a connection to the control socket.
func (t *Tunnels) watch(e *end) error {
	if e.control != nil {
		return nil
	}
	conn, err := net.Dial("unix", filepath.Join(controls, e.device()+".sock"))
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

func (e *end) unwatch() {
	if e.control != nil {
		_ = e.control.Close() // nothing was written
		e.control = nil
	}
}
