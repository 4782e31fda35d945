package route

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// adopt reads back the endpoints and remnants that an earlier Router created, and the forwarding routes of pods that have left.
func (r *Router) adopt(context.Context) error {
	links, err := r.host.LinkList()
	if err != nil {
		return fmt.Errorf("listing devices: %w", err)
	}
	for _, link := range links {
		attrs := link.Attrs()
		rec, ok := parseRecord(attrs.Alias)
		if !ok || !rec.describes(link) {
			continue
		}
		ep := &endpoint{uid: rec.uid, addrs: rec.addrs, device: attrs.Index, state: rec.state}
		ep.path = filepath.Join(r.cfg.NamesDir, namePrefix+rec.uid)
		left := attrs.Name != vethName(rec.uid)
		if left {
			ep.path = r.remnantPath(rec.remnant)
		}
		if ep.ns, err = openNamespace(ep.path); errors.Is(err, os.ErrNotExist) {
			continue // partly created or removed: PreparePod and RemovePod clean it up
		} else if err != nil {
			return err
		}
		if ep.pod, err = netlink.NewHandleAt(ep.ns, unix.NETLINK_ROUTE, unix.NETLINK_INET_DIAG); err != nil {
			return errors.Join(fmt.Errorf("opening netlink in the namespace of pod %s: %w", rec.uid, err), ep.ns.Close())
		}
		if left {
			r.remnants[rec.remnant] = ep
		} else {
			ep.waiting = ep.attached && ep.pluginInUse()
			r.add(ep)
		}
	}
	if err := r.removeStrayRemnants(); err != nil {
		return err
	}
	have, err := r.kernelRoutes()
	if err != nil {
		return err
	}
	for key, rt := range have {
		if addr := key.dst.Addr(); key.table == TableHere && key.pod() && r.at[addr] == nil && rt.Gw != nil {
			r.sentOn[addr] = inIPv4(addrOf(rt.Gw))
		}
	}
	return nil
}

// describes reports whether a device with this record is the host device of that pod, or of its remnant.
func (rec record) describes(link netlink.Link) bool {
	name := link.Attrs().Name
	return isHostDevice(link) && (name == vethName(rec.uid) || rec.remnant != 0 && name == remnantDevice(rec.remnant))
}
