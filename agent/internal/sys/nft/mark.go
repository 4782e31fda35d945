package nft

import (
	"encoding/binary"

	"github.com/google/nftables/expr"
)

// Mark matches the packets of connections with that mark.
func Mark(mark uint32) []expr.Any {
	return []expr.Any{&expr.Ct{Key: expr.CtKeyMARK, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binary.NativeEndian.AppendUint32(nil, mark)}}
}

// SetMark marks a packet's connection.
func SetMark(mark uint32) []expr.Any {
	return []expr.Any{&expr.Immediate{Register: 1, Data: binary.NativeEndian.AppendUint32(nil, mark)}, &expr.Ct{Key: expr.CtKeyMARK, SourceRegister: true, Register: 1}}
}
