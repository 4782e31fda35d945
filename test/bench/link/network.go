package link

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/test/wan"
)

const (
	source, target = "source", "target"
	droverPort     = 7400
)

// Isolated reports whether this process has a network namespace that nobody has set up: its loopback device is down.
func Isolated() bool {
	lo, err := net.InterfaceByName("lo")
	return err == nil && lo.Flags&net.FlagUp == 0
}

// Isolate returns a command that runs this program again, with the same arguments and output, in a new network namespace.
// A transport dials from any thread, so the whole process has to be at the source.
func Isolate(ctx context.Context) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/proc/self/exe")
	cmd.Args, cmd.Stdout, cmd.Stderr = os.Args, os.Stdout, os.Stderr
	// As many threads as two agents and the router have in processes of their own.
	cmd.Env = append(os.Environ(), fmt.Sprint("GOMAXPROCS=", 2*runtime.GOMAXPROCS(0)+1))
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET, Pdeathsig: unix.SIGKILL}
	return cmd
}

// network is an emulated link from this process's namespace to a new one. The kernel removes all of it when the process ends.
type network struct {
	addrs    map[string]netip.Addr
	targetNS netns.NsHandle
	router   *wan.Router
	firewall *nftables.Conn // of the target
	input    *nftables.Chain
}

func newNetwork(c wan.Conditions, seed uint64, log *slog.Logger) (*network, error) {
	if !Isolated() {
		return nil, errors.New("the benchmark adds devices and routes, so it needs a network namespace of its own")
	}
	n := &network{addrs: map[string]netip.Addr{}}
	if err := onThread(func() (err error) { n.targetNS, err = netns.New(); return err }); err != nil {
		return nil, fmt.Errorf("creating the target's network namespace: %w", err)
	}
	if err := n.connect(wan.Config{Conditions: c, Seed: seed, Log: log}); err != nil {
		return nil, errors.Join(err, n.targetNS.Close())
	}
	return n, nil
}

func (n *network) connect(config wan.Config) (err error) {
	if n.firewall, err = nftables.New(nftables.WithNetNSFd(int(n.targetNS))); err != nil {
		return err
	}
	table := n.firewall.AddTable(&nftables.Table{Name: "bench", Family: nftables.TableFamilyIPv4})
	n.input = n.firewall.AddChain(&nftables.Chain{
		Name: "input", Table: table, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityFilter,
	})
	if err := n.onTCP(&expr.Counter{}); err != nil {
		return err
	}
	id := int(n.targetNS) // distinguishes the networks that exist at once
	paths := map[string]string{source: "/proc/thread-self/ns/net", target: fmt.Sprint("/proc/self/fd/", id)}
	var sites []wan.Site
	for i, name := range []string{source, target} {
		addr := netip.AddrFrom4([4]byte{10, byte(id >> 8), byte(id), byte(i + 1)})
		device, err := wan.OpenDevice(wan.Device{
			NetNS: paths[name], Name: fmt.Sprint("wan", id), MTU: 1500, Addresses: []netip.Prefix{netip.PrefixFrom(addr, 24)},
		})
		if err != nil {
			for _, s := range sites {
				err = errors.Join(err, unix.Close(s.Device))
			}
			return err
		}
		n.addrs[name] = addr
		sites = append(sites, wan.Site{Name: name, Device: device, Prefixes: []netip.Prefix{netip.PrefixFrom(addr, 32)}})
	}
	n.router, err = wan.NewRouter(config, sites)
	return err
}

func (n *network) Close() error { return errors.Join(n.router.Close(), n.targetNS.Close()) }

// onThread runs f on a thread that ends with it, so f may change the thread's namespace.
func onThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		done <- f()
	}()
	return <-done
}

// atTarget runs f so that the sockets which it opens belong to the target.
func (n *network) atTarget(f func() error) error {
	return onThread(func() error {
		if err := netns.Set(n.targetNS); err != nil {
			return fmt.Errorf("entering the target's network namespace: %w", err)
		}
		return f()
	})
}

// onTCP puts a rule for packets to drover's TCP port at the top of the target's firewall.
func (n *network) onTCP(action expr.Any) error {
	n.firewall.InsertRule(&nftables.Rule{Table: n.input.Table, Chain: n.input, Exprs: []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Register: 1, Data: []byte{unix.IPPROTO_TCP}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
		&expr.Cmp{Register: 1, Data: binary.BigEndian.AppendUint16(nil, droverPort)},
		action,
	}})
	if err := n.firewall.Flush(); err != nil {
		return fmt.Errorf("changing the target's firewall: %w", err)
	}
	return nil
}

func (n *network) blockTCP() error { return n.onTCP(&expr.Verdict{Kind: expr.VerdictDrop}) }

// tcpBytes returns the IP bytes that have reached drover's TCP port.
func (n *network) tcpBytes() (bytes int64, err error) {
	rules, err := n.firewall.GetRules(n.input.Table, n.input)
	if err != nil {
		return 0, fmt.Errorf("reading the target's firewall: %w", err)
	}
	for _, rule := range rules {
		if counter, ok := rule.Exprs[len(rule.Exprs)-1].(*expr.Counter); ok {
			bytes += int64(counter.Bytes)
		}
	}
	return bytes, nil
}

// counters are those of the direction from the source to the target.
func (n *network) counters() wan.Counters { return n.router.Links()[0].Counters }
