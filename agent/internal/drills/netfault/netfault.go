// Package netfault drops, delays or rate-limits drover's traffic between this node and some of its peers.
//
// A fault is one nftables table on the devices that lead to the peers. Its rules match only through sets whose elements time
// out, so the kernel ends the fault even if no process is left. Because the rules are below the IP layer, a sender sees lost
// packets rather than the error that a firewall gives it.
//
// All state is in the kernel, under a name derived from the fault's id. So any process can measure or heal a fault.
package netfault

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/durationpb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// The kinds of fault.
const (
	Partition = "partition"
	Loss      = "loss"
	Delay     = "delay"
	Rate      = "rate"
)

const (
	maxDuration = 10 * time.Minute
	maxDelay    = time.Minute
	minRate     = 1000 // bit/s
	maxPeers    = 1000
)

// Inject starts a fault. id must be unique on this node. After an error nothing of the fault remains.
func Inject(id string, f *droverv1.Fault, t Traffic) error {
	if err := validate(f, t); err != nil {
		return err
	}
	if err := install(nameOf(id), f, t); err != nil {
		return fmt.Errorf("starting the %s fault: %w", f.GetKind(), errors.Join(err, Heal(id)))
	}
	return nil
}

func validate(f *droverv1.Fault, t Traffic) error {
	kind, duration, delay := f.GetKind(), f.GetDuration().AsDuration(), f.GetDelay().AsDuration()
	switch {
	case !slices.Contains([]string{Partition, Loss, Delay, Rate}, kind):
		return fmt.Errorf("%.40q is not a network fault", kind)
	case duration < time.Millisecond || duration > maxDuration: // nftables takes a timeout of 0 ms for none
		return fmt.Errorf("the duration %s is not between 1ms and %s", duration, maxDuration)
	case kind == Loss && (f.GetPercent() <= 0 || f.GetPercent() > 100 || math.IsNaN(f.GetPercent())):
		return fmt.Errorf("the loss must be above 0%% and at most 100%%, not %g%%", f.GetPercent())
	case kind == Delay && (delay <= 0 || delay > maxDelay):
		return fmt.Errorf("the delay must be above 0 and at most %s, not %s", maxDelay, delay)
	case kind == Rate && f.GetBitsPerSecond() < minRate:
		return fmt.Errorf("the rate must be at least %d bit/s", minRate)
	case len(t.Peers) == 0 || len(t.Peers) > maxPeers:
		return fmt.Errorf("a network fault needs 1 to %d peers, not %d", maxPeers, len(t.Peers))
	case slices.ContainsFunc(t.Peers, func(e Endpoint) bool { return !e.Agent.Addr().Is4() || !e.Gossip.Addr().Is4() }):
		return errors.New("network faults need peers whose address and gossip address are IPv4")
	}
	return nil
}

func install(name string, f *droverv1.Fault, t Traffic) error {
	devices, err := t.devices()
	if err != nil {
		return err
	}
	table, err := newTable(name, nftables.TableFamilyNetdev)
	if err != nil {
		return err
	}
	sets, err := t.addSets(table, f.GetDuration().AsDuration())
	if err != nil {
		return err
	}
	directions := []direction{outgoing, incoming}
	if f.GetOneWay() {
		directions = directions[:1]
	}
	var queues []string
	for _, d := range directions {
		action, priority := drop(f), nftables.ChainPriorityRaw
		if f.GetKind() == Delay || f.GetKind() == Rate {
			queue := table.conn.AddChain(&nftables.Chain{Table: table.table, Name: name + "-" + d.name}).Name
			queues = append(queues, queue)
			// A packet that returns from a queue skips the remaining chains, so drops and the host's filters must come first.
			action, priority = append(count(), &expr.Verdict{Kind: expr.VerdictGoto, Chain: queue}), nftables.ChainPriorityLast
		}
		for _, device := range devices {
			chain := table.addChain(d.name+"-"+device, device, d.hook, priority)
			table.addRule(chain, haltDatagram(), verdict(expr.VerdictAccept))
			for _, match := range t.matches(sets, d) {
				// A packet can match several rules, but must take its chance of loss only once.
				table.addRule(chain, match, action)
				table.addRule(chain, match, verdict(expr.VerdictAccept))
			}
		}
	}
	if err := table.conn.Flush(); err != nil {
		return err
	}
	for _, queue := range queues {
		if err := addQueue(name, queue, f); err != nil {
			return err
		}
	}
	return nil
}

// drop counts and drops a packet; for a loss, only by chance.
func drop(f *droverv1.Fault) []expr.Any {
	var chance []expr.Any
	if f.GetKind() == Loss {
		const scale = 1_000_000
		chance = []expr.Any{
			&expr.Numgen{Register: 1, Type: unix.NFT_NG_RANDOM, Modulus: scale},
			&expr.Byteorder{SourceRegister: 1, DestRegister: 1, Op: expr.ByteorderHton, Len: 4, Size: 4},
			&expr.Cmp{Op: expr.CmpOpLt, Register: 1, Data: binaryutil.BigEndian.PutUint32(uint32(math.Ceil(f.GetPercent() / 100 * scale)))},
		}
	}
	return slices.Concat(chance, count(), verdict(expr.VerdictDrop))
}

// Packets returns how many packets a fault has dropped or queued. It fails once the fault is healed.
func Packets(id string) (uint64, error) { return readCounter(nameOf(id), nftables.TableFamilyNetdev) }

// Heal removes a fault and its listener for the halt datagram. It is idempotent.
func Heal(id string) error { return remove(nameOf(id)) }

// HealAll is Heal for every fault on this node.
func HealAll() error { return remove(namePrefix) }

// remove deletes the rules first, so that none leads to a missing queue.
func remove(prefix string) error {
	ours := func(name string) bool { return strings.HasPrefix(name, prefix) && ourName.MatchString(name) }
	err := removeTables(ours)
	if err == nil {
		err = removeQueues(ours)
	}
	if err != nil {
		return fmt.Errorf("removing a network fault: %w", err)
	}
	return nil
}

// Unsupported returns the kinds of fault that this kernel cannot inject, each with the reason. It tries them in a new network
// namespace.
func Unsupported() map[string]string {
	needs := map[string]string{
		Partition: "Linux 5.16 with nftables for the netdev family",
		Loss:      "Linux 5.16 with the kernel module nft_numgen",
		Rate:      "Linux 5.17 with the kernel modules ifb, nft_fwd_netdev and sch_tbf",
		Delay:     "Linux 5.17 with the kernel modules ifb, nft_fwd_netdev and sch_netem",
	}
	result := make(chan map[string]string)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread and its namespace end with the goroutine
		err := unix.Unshare(unix.CLONE_NEWNET)
		if err == nil {
			err = netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}})
		}
		loopback := netip.MustParseAddrPort("127.0.0.1:1")
		self, second := Endpoint{Agent: loopback, Gossip: loopback}, durationpb.New(time.Second)
		reasons := map[string]string{}
		for kind, need := range needs {
			f := &droverv1.Fault{Kind: kind, Duration: second, Percent: 1, Delay: second, BitsPerSecond: minRate, OneWay: true}
			if err != nil {
				reasons[kind] = fmt.Sprintf("could not create a network namespace to test it in: %v", err)
			} else if err := install(nameOf(kind), f, Traffic{Self: self, Peers: []Endpoint{self}}); err != nil {
				cause, _, _ := strings.Cut(err.Error(), "\n")
				reasons[kind] = fmt.Sprintf("it needs %s (%s)", need, cause)
			}
		}
		result <- reasons
	}()
	return <-result
}
