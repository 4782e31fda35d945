package route

import (
	"encoding/binary"
	"errors"
	"net"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// A frame on a detour has the MAC of its remnant as its source. The traffic control filters in this file forward it by that
// address, past the hosts' routes. Unlike nftables rules, they survive a reload of a host's firewall.

// remnantMAC is the source address of the frames for a remnant.
func remnantMAC(id uint32) net.HardwareAddr {
	return binary.BigEndian.AppendUint32([]byte{0x02, 0x6c}, id)
}

// Offsets of the MACs, from the start of the IP header.
const destinationMACAt, sourceMACAt = -14, -8

// redirectDetours forwards the frames that a pod's namespace sends on a detour. They go out through the overlay device, or in
// through it if the remnant is on this host. Only packets for the pod itself match, so a pod gains nothing by forging them.
func (r *Router) redirectDetours(ep *endpoint) error {
	r.mu.Lock()
	overlay := r.overlay
	r.mu.Unlock()
	if err := r.addIngress(ep.device); err != nil {
		return err
	}
	ways := []struct {
		to     []byte
		action netlink.MirredAct
	}{{vtepMAC(r.cfg.Underlay)[:2], netlink.TCA_EGRESS_REDIR}, {gatewayMAC(), netlink.TCA_INGRESS_REDIR}}
	priority := uint16(0)
	for _, addr := range ep.addrs {
		ethertype := uint16(unix.ETH_P_IP)
		if addr.Is6() {
			ethertype = unix.ETH_P_IPV6
		}
		forPod := bytesAt(int32(nft.HeaderOf(addr).DestinationOffset), addr.AsSlice())
		for _, way := range ways {
			priority++
			keys := slices.Concat(bytesAt(sourceMACAt, remnantMAC(0)[:2]), bytesAt(destinationMACAt, way.to), forPod)
			if err := r.addRedirect(ingressFilter(ep.device, priority, ethertype), keys, way.action, overlay); err != nil {
				return err
			}
		}
	}
	return nil
}

// redirectToRemnants reconciles the overlay device's filters, which pass frames on a detour to the remnants on this host.
func (r *Router) redirectToRemnants() error {
	r.redirecting.Lock()
	defer r.redirecting.Unlock()
	type way struct {
		id     uint32
		device int
	}
	want := map[uint16]way{} // by priority
	r.mu.Lock()
	overlay := r.overlay
	for _, ep := range r.withRemnants() {
		want[uint16(ep.remnant)] = way{ep.remnant, ep.device}
	}
	r.mu.Unlock()
	if overlay == 0 || len(want) == 0 && r.noRedirects {
		return nil
	}
	r.noRedirects = false
	have, err := r.host.FilterList(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: overlay}}, netlink.HANDLE_MIN_INGRESS)
	if err != nil {
		return wrap(err, "listing the filters of %s", Device)
	}
	var errs []error
	removed := 0
	for _, f := range have {
		u32, ok := f.(*netlink.U32)
		if !ok || u32.Sel == nil || len(u32.Sel.Keys) == 0 || u32.Sel.Keys[0].Val>>16 != uint32(binary.BigEndian.Uint16(remnantMAC(0))) {
			continue // not drover's
		}
		if w, ok := want[u32.Priority]; ok && w.device == u32.RedirIndex {
			delete(want, u32.Priority)
			continue
		}
		removed++
		errs = append(errs, r.host.FilterDel(&netlink.U32{FilterAttrs: ingressFilter(overlay, u32.Priority, unix.ETH_P_ALL)}))
	}
	for priority, w := range want {
		attrs := ingressFilter(overlay, priority, unix.ETH_P_ALL)
		errs = append(errs, r.addIngress(overlay), r.addRedirect(attrs, bytesAt(sourceMACAt, remnantMAC(w.id)), netlink.TCA_EGRESS_REDIR, w.device))
	}
	if len(want) == 0 && removed == len(have) {
		if removed > 0 {
			errs = append(errs, r.removeIngress(overlay))
		}
		r.noRedirects = errors.Join(errs...) == nil
	}
	return wrap(errors.Join(errs...), "setting the filters of %s", Device)
}

// bytesAt returns the u32 keys that match these bytes at an offset.
func bytesAt(offset int32, value []byte) (keys []netlink.TcU32Key) {
	for word := range slices.Chunk(value, 4) {
		var padded [4]byte
		copy(padded[:], word)
		keys = append(keys, netlink.TcU32Key{Off: offset, Val: binary.BigEndian.Uint32(padded[:]), Mask: ^uint32(0) << (32 - 8*len(word))})
		offset += 4
	}
	return keys
}

func ingressFilter(device int, priority, ethertype uint16) netlink.FilterAttrs {
	return netlink.FilterAttrs{LinkIndex: device, Parent: netlink.HANDLE_MIN_INGRESS, Priority: priority, Protocol: ethertype}
}

func (r *Router) addRedirect(attrs netlink.FilterAttrs, keys []netlink.TcU32Key, action netlink.MirredAct, to int) error {
	mirred := netlink.NewMirredAction(to)
	mirred.MirredAction = action
	sel := &netlink.TcU32Sel{Flags: netlink.TC_U32_TERMINAL, Keys: slices.Clip(keys)}
	return wrap(r.host.FilterAdd(&netlink.U32{FilterAttrs: attrs, Sel: sel, Actions: []netlink.Action{mirred}}), "adding a filter (cls_u32, act_mirred)")
}

func ingressQdisc(device int) netlink.Qdisc {
	return &netlink.Ingress{QdiscAttrs: netlink.QdiscAttrs{LinkIndex: device, Parent: netlink.HANDLE_INGRESS, Handle: netlink.MakeHandle(0xffff, 0)}}
}

func (r *Router) addIngress(device int) error {
	if err := r.host.QdiscAdd(ingressQdisc(device)); !errors.Is(err, unix.EEXIST) {
		return wrap(err, "adding a qdisc (sch_ingress)")
	}
	return nil
}

// removeIngress removes a device's ingress qdisc with its filters. A missing qdisc, or one of another kind, is not an error.
func (r *Router) removeIngress(device int) error {
	if err := r.host.QdiscDel(ingressQdisc(device)); !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EINVAL) {
		return wrap(err, "removing a qdisc")
	}
	return nil
}
