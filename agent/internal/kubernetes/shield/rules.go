package shield

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// hiddenLevels is how deep the root of this cgroup namespace may lie. Older kernels count levels from the host's root, which a node
// in a container can't see. A cgroup's ID is unique, so trying several levels matches nothing else.
const hiddenLevels = 8

// KubeletSockets returns matches, one of which fits each packet that the kubelet sends. It returns none if no kubelet is found.
func KubeletSockets() [][]expr.Any {
	path, err := KubeletCgroup()
	if err != nil {
		return nil
	}
	id, err := cgroupID(path)
	if err != nil {
		return nil
	}
	return socketsOf(path, id)
}

func socketsOf(cgroup string, id uint64) (matches [][]expr.Any) {
	for hidden := range hiddenLevels + 1 {
		socket := &expr.Socket{Key: expr.SocketKeyCgroupv2, Level: uint32(strings.Count(cgroup, "/") + hidden), Register: 1}
		matches = append(matches, []expr.Any{socket, equals(binary.NativeEndian.AppendUint64(nil, id))})
	}
	return matches
}

func shieldTable() *nftables.Table {
	return &nftables.Table{Name: "drover-shield", Family: nftables.TableFamilyIPv4}
}

// writeRules replaces the table with these rules, and a chain "secure" like "plain":
//
//	chain output { type nat hook output priority dstnat - 10
//	  ip daddr POD tcp dport PORT goto plain
//	}
//	chain plain {
//	  meta l4proto tcp socket cgroupv2 level LEVEL KUBELET redirect to :RESPONDER
//	}
func writeRules(pods []shielded, kubelet string, id uint64, r *responder) error {
	var conn nftables.Conn
	table := conn.AddTable(shieldTable())
	conn.DelTable(table)
	conn.AddTable(table)
	rule := func(c *nftables.Chain, rest ...expr.Any) {
		tcp := []expr.Any{&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, equals([]byte{unix.IPPROTO_TCP})}
		conn.AddRule(&nftables.Rule{Table: table, Chain: c, Exprs: append(tcp, rest...)})
	}
	for name, to := range map[string]uint16{"plain": r.plain, "secure": r.secure} {
		chain := conn.AddChain(&nftables.Chain{Name: name, Table: table})
		for _, match := range socketsOf(kubelet, id) {
			rule(chain, append(match, &expr.Immediate{Register: 1, Data: binary.BigEndian.AppendUint16(nil, to)}, &expr.Redir{RegisterProtoMin: 1})...)
		}
	}
	output := conn.AddChain(&nftables.Chain{
		Name: "output", Table: table, Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookOutput, Priority: nftables.ChainPriorityRef(*nftables.ChainPriorityNATDest - 10),
	})
	for _, pod := range pods {
		for _, p := range pod.Ports {
			chain := "plain"
			if p.TLS {
				chain = "secure"
			}
			rule(output, &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: 16, Len: 4}, equals(pod.Addr.AsSlice()),
				&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2}, equals(binary.BigEndian.AppendUint16(nil, p.Number)),
				&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain})
		}
	}
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("redirecting the kubelet's probes (Linux 5.13 with nft_socket and nft_redir): %w", err)
	}
	return nil
}

func equals(data []byte) expr.Any { return &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: data} }

func hasRules() bool {
	_, err := new(nftables.Conn).ListTableOfFamily(shieldTable().Name, shieldTable().Family)
	return err == nil
}

// RemoveShield removes the rules of [Shield] from this host, if it has any.
func RemoveShield() error {
	if !hasRules() {
		return nil
	}
	var conn nftables.Conn
	conn.DelTable(shieldTable())
	if err := conn.Flush(); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("removing the rules for the kubelet's probes: %w", err)
	}
	return nil
}
