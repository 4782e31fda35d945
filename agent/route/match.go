package route

import (
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/nft"
)

// filter is a change to one of this package's nftables tables.
type filter struct{ nft.Change }

// fromOutside matches packets that originate outside the mesh.
func fromOutside(pods netip.Prefix) []expr.Any {
	ip := nft.HeaderOf(pods.Addr())
	return slices.Concat(ip.Family(), overlay(expr.CmpOpNeq), ip.Source(expr.CmpOpNeq, pods))
}

// overlay compares a packet's input device with the overlay device.
func overlay(op expr.CmpOp) []expr.Any { return nft.Input(op, Device) }

// asks matches datagrams to a port below the ephemeral range, which starts at firstChosen.
func asks() []expr.Any { return nft.DestinationPort(unix.IPPROTO_UDP, expr.CmpOpLt, firstChosen) }

// firstChosen is the first port of the default net.ipv4.ip_local_port_range.
const firstChosen = 32768
