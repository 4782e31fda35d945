package doorbell

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/measure/traffic"
	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// Table is the name of the inet table. It exists only while a pod is watched.
const Table = "drover-sleep"

// Rest is how long further packets of a pod go unreported after one, in each direction.
const Rest = time.Second

// The sets. Their keys are pods' devices, some with a TCP port.
const (
	watchedSet  = "watched"
	asleepSet   = "asleep"
	ignoredSet  = "ignored" // with the pod's port
	probeSet    = "probes"  // with the prober's port
	receivedSet = "received"
	sentSet     = "sent"
)

// The prefixes of log messages.
const received, sent, bare = "received", "sent", "bare"

const (
	reg                         = unix.NFT_REG32_00
	sourcePort, destinationPort = 0, 2
	maxBareRate                 = 2000 // reported segments a second
)

type table struct{ nft.Change }

// define creates the table with empty sets:
//
//	chain to-pod { hook postrouting, after NAT; oifname != @watched accept
//	  PROBE update @probes { oifname . tcp sport }; oifname . tcp sport @probes accept
//	  oifname . tcp dport @ignored accept; icmp type != echo-request accept; BARE goto bare
//	  oifname != @received log add @received { oifname }
//	}
//	chain bare     { oifname @asleep limit log; oifname @asleep drop }
//	chain from-pod { hook prerouting, before NAT; the same from the other side, with BARE accept }
//	chain refuse-* { hooks forward and output; oifname @asleep oifname . tcp dport @ignored reject with tcp reset }
//
// A bare segment has only the flag ACK and at most one byte of data: it is an acknowledgement or a keep-alive. Those are dropped for a
// sleeping pod, because they would fill its hold.
func (t table) define() error {
	t.Empty()
	withPort := nftables.MustConcatSetType(nftables.TypeIFName, nftables.TypeInetService)
	for _, s := range []*nftables.Set{
		{Name: watchedSet}, {Name: asleepSet}, {Name: ignoredSet, KeyType: withPort}, {Name: probeSet, KeyType: withPort, Timeout: 10 * time.Second},
		{Name: receivedSet, Timeout: Rest}, {Name: sentSet, Timeout: Rest},
	} {
		if s.KeyType.Bytes == 0 {
			s.KeyType, s.KeyByteOrder = nftables.TypeIFName, binaryutil.NativeEndian
		}
		s.Table, s.Dynamic, s.HasTimeout = t.Table, s.Timeout > 0, s.Timeout > 0
		if err := t.Conn.AddSet(s, nil); err != nil {
			return err
		}
	}
	to, from := device(expr.MetaKeyOIFNAME), device(expr.MetaKeyIIFNAME)

	bareChain := t.Conn.AddChain(&nftables.Chain{Table: t.Table, Name: bare})
	t.Rule(bareChain, to, in(asleepSet), []expr.Any{&expr.Limit{Type: expr.LimitTypePkts, Rate: maxBareRate, Unit: expr.LimitTimeSecond, Burst: maxBareRate}}, log(bare))
	t.Rule(bareChain, to, in(asleepSet), nft.Drop())

	toPod := t.Chain("to-pod", nftables.ChainTypeFilter, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, -1)
	t.Rule(toPod, to, notIn(watchedSet), nft.Accept())
	t.Rule(toPod, traffic.IsProbe(), port(to, sourcePort), update(probeSet))
	t.report(toPod, to, sourcePort, destinationPort, nft.GoTo(bareChain), received)

	fromPod := t.Chain("from-pod", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRaw, 0)
	t.Rule(fromPod, from, notIn(watchedSet), nft.Accept())
	t.report(fromPod, from, destinationPort, sourcePort, nft.Accept(), sent)

	for name, hook := range map[string]*nftables.ChainHook{"refuse-forward": nftables.ChainHookForward, "refuse-output": nftables.ChainHookOutput} {
		afterPolicies := t.Chain(name, nftables.ChainTypeFilter, hook, nftables.ChainPriorityFilter, -1)
		t.Rule(afterPolicies, to, in(asleepSet), port(to, destinationPort), in(ignoredSet), []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}})
	}
	return nil
}

// report adds the rules for one direction, whose set and prefix have the same name.
func (t table) report(chain *nftables.Chain, pod []expr.Any, peersPort, podsPort uint32, ifBare []expr.Any, name string) {
	t.Rule(chain, port(pod, peersPort), in(probeSet), nft.Accept())
	t.Rule(chain, port(pod, podsPort), in(ignoredSet), nft.Accept())
	t.Rule(chain, nft.Protocol(unix.IPPROTO_ICMPV6), transport(0, expr.CmpOpNeq, echoRequest6), nft.Accept())
	t.Rule(chain, nft.Protocol(unix.IPPROTO_ICMP), transport(0, expr.CmpOpNeq, echoRequest), nft.Accept())
	for addr, ipHeader := range map[netip.Addr]uint32{netip.IPv4Unspecified(): 20, netip.IPv6Unspecified(): 40} {
		for _, words := range []uint32{5, 8} { // without and with timestamps
			t.Rule(chain, nft.HeaderOf(addr).Family(), nft.Protocol(unix.IPPROTO_TCP), transport(12, expr.CmpOpEq, byte(words<<4), nft.ACK), []expr.Any{
				&expr.Meta{Key: expr.MetaKeyLEN, Register: reg}, &expr.Byteorder{SourceRegister: reg, DestRegister: reg, Op: expr.ByteorderHton, Len: 4, Size: 4},
				&expr.Cmp{Op: expr.CmpOpLte, Register: reg, Data: binary.BigEndian.AppendUint32(nil, ipHeader+4*words+1)},
			}, ifBare)
		}
	}
	t.Rule(chain, pod, notIn(name), log(name), update(name))
}

// fill replaces the contents of the sets, so that the next packet of each pod is reported.
func (t table) fill(pods []Pod) error {
	elements := map[string][]nftables.SetElement{watchedSet: nil, asleepSet: nil, ignoredSet: nil, receivedSet: nil, sentSet: nil}
	add := func(set string, key ...[]byte) {
		elements[set] = append(elements[set], nftables.SetElement{Key: slices.Concat(key...)})
	}
	for _, p := range pods {
		name := nft.DeviceName(p.Device)
		if add(watchedSet, name); p.Asleep {
			add(asleepSet, name)
		}
		for _, port := range p.Ignored {
			add(ignoredSet, name, binary.BigEndian.AppendUint16(nil, port), []byte{0, 0})
		}
	}
	for name, all := range elements {
		set := &nftables.Set{Table: t.Table, Name: name}
		t.Conn.FlushSet(set)
		for chunk := range slices.Chunk(all, 500) { // a netlink attribute holds 64 KiB
			if err := t.Conn.SetAddElements(set, chunk); err != nil {
				return err
			}
		}
	}
	return nil
}

func device(key expr.MetaKey) []expr.Any { return []expr.Any{&expr.Meta{Key: key, Register: reg}} }

// port loads a device and a TCP port.
func port(device []expr.Any, offset uint32) []expr.Any {
	return slices.Concat(nft.Protocol(unix.IPPROTO_TCP), device, []expr.Any{
		&expr.Payload{DestRegister: reg + unix.IFNAMSIZ/4, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2},
	})
}

func transport(offset uint32, op expr.CmpOp, value ...byte) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: reg, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: uint32(len(value))},
		&expr.Cmp{Op: op, Register: reg, Data: value},
	}
}

func in(set string) []expr.Any { return []expr.Any{&expr.Lookup{SourceRegister: reg, SetName: set}} }

func notIn(set string) []expr.Any {
	return []expr.Any{&expr.Lookup{SourceRegister: reg, SetName: set, Invert: true}}
}

func update(set string) []expr.Any {
	return []expr.Any{&expr.Dynset{SrcRegKey: reg, SetName: set, Operation: unix.NFT_DYNSET_OP_UPDATE}}
}

func log(prefix string) []expr.Any {
	const keys = 1<<unix.NFTA_LOG_GROUP | 1<<unix.NFTA_LOG_PREFIX | 1<<unix.NFTA_LOG_SNAPLEN | 1<<unix.NFTA_LOG_QTHRESHOLD
	return []expr.Any{&expr.Log{Key: keys, Group: logGroup, Data: []byte(prefix), Snaplen: 128, QThreshold: 1}}
}
