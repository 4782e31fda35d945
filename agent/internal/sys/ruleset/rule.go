package ruleset

import (
	"encoding/binary"
	"slices"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// expression is one step of a rule.
type expression struct {
	name string
	attributes
}

func (e expression) isMeta(keys ...uint32) bool {
	return e.name == "meta" && slices.ContainsFunc(keys, func(key uint32) bool { return e.is(unix.NFTA_META_KEY, key) })
}

// loadsProtocol reports whether e is one of the ways in which iptables-nft begins to match -p.
func (e expression) loadsProtocol() bool {
	const offset = 9 // in an IPv4 header
	return e.isMeta(unix.NFT_META_L4PROTO) ||
		e.name == "payload" && e.is(unix.NFTA_PAYLOAD_BASE, unix.NFT_PAYLOAD_NETWORK_HEADER) && e.is(unix.NFTA_PAYLOAD_OFFSET, offset)
}

// operand returns the value that e compares with, or nil.
func (e expression) operand() []byte {
	if e.name != "cmp" {
		return nil
	}
	return nested(e.get(unix.NFTA_CMP_DATA)).get(unix.NFTA_DATA_VALUE)
}

// completeRule adds the protocol that a rule matches. The extensions of iptables need it, and the kernel does not list it.
func completeRule(rule item) (item, error) {
	const loopback = 1
	var before expression
	for _, element := range nested(rule.get(unix.NFTA_RULE_EXPRESSIONS)) {
		parts := nested(element.Data)
		e := expression{parts.text(unix.NFTA_EXPR_NAME), nested(parts.get(unix.NFTA_EXPR_DATA))}
		switch value := e.operand(); {
		case before.isMeta(unix.NFT_META_IIF, unix.NFT_META_OIF) && !slices.Equal(value, binary.NativeEndian.AppendUint32(nil, loopback)):
			return rule, unmovable("a device's index (iif or oif) in the nftables chain %s", rule.text(unix.NFTA_RULE_CHAIN))
		case before.loadsProtocol() && len(value) == 1 && e.is(unix.NFTA_CMP_OP, unix.NFT_CMP_EQ) && rule.get(unix.NFTA_RULE_COMPAT) == nil:
			protocol, err := netlink.MarshalAttributes(attributes{
				{Type: unix.NFTA_RULE_COMPAT_PROTO, Data: number(uint32(value[0]))}, {Type: unix.NFTA_RULE_COMPAT_FLAGS, Data: number(0)},
			})
			if err != nil {
				return rule, err
			}
			rule.attributes = append(rule.attributes, netlink.Attribute{Type: netlink.Nested | unix.NFTA_RULE_COMPAT, Data: protocol})
		}
		before = e
	}
	return rule, nil
}
