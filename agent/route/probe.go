package route

import (
	"encoding/binary"
	"runtime"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// ProbeDetours returns an error if the kernel lacks a module that detours need. It tries them in a temporary network namespace.
func ProbeDetours() error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		host, err := netns.Get()
		if err != nil {
			done <- err
			return
		}
		defer host.Close()
		if err = wrap(unix.Unshare(unix.CLONE_NEWNET), "making a network namespace"); err == nil {
			err = tryDetours()
		}
		if netns.Set(host) == nil { // otherwise the runtime ends the thread
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}

func tryDetours() error {
	const lo = 1
	r := &Router{host: &netlink.Handle{}} // a handle without sockets uses the thread's namespace
	if err := r.addIngress(lo); err != nil {
		return err
	}
	if err := r.addRedirect(ingressFilter(lo, 1, unix.ETH_P_ALL), bytesAt(sourceMACAt, remnantMAC(0)), netlink.TCA_EGRESS_REDIR, lo); err != nil {
		return err
	}
	f := filter{nft.Change{Conn: &nftables.Conn{}, Table: detourTable()}}
	// The table goes first, alone: a kernel without nf_tables answers a batch once, and Flush waits for an answer to each message.
	f.Conn.AddTable(f.Table)
	if err := f.Conn.Flush(); err != nil {
		return wrap(err, "adding a table (nf_tables)")
	}
	chain := f.Conn.AddChain(&nftables.Chain{
		Name: "ingress", Table: f.Table, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookIngress, Priority: nftables.ChainPriorityFilter, Device: "lo",
	})
	f.Rule(chain, []expr.Any{&expr.Immediate{Register: 1, Data: binary.NativeEndian.AppendUint32(nil, lo)}, &expr.Dup{RegDev: 1, IsRegDevSet: true}})
	return wrap(f.Conn.Flush(), "adding a rule (nft_dup_netdev)")
}
