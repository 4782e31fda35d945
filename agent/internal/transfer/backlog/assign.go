package backlog

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/btf"
	"golang.org/x/sys/unix"
)

// A listener can't be told the sequence numbers of a new connection, except by a SYN cookie. Since Linux 6.9 a BPF program can
// vouch for a cookie, and name the connection's options. So a marked ACK brings those along, in a TCP option that the kernel ignores.
const (
	assignFunction = "bpf_sk_assign_tcp_reqsk"
	assignMark     = 0xd70e
	attributesSize = 20 // struct bpf_tcp_req_attrs in include/net/tcp.h
	// attributesAt is their offset in the ACK's TCP header: after the timestamps, two NOPs, and the option's kind and length.
	attributesAt = 20 + 12 + 4
)

// handshakeOptions returns the TCP options of the ACK that creates the connection.
func (o Outside) handshakeOptions() []byte {
	const nop, experimental = 1, 254 // RFC 4727
	flag := map[bool]byte{true: 1}
	least := uint16(536) // the kernel takes no smaller segment size
	if !o.Server.Addr().Is4() {
		least = 1220
	}
	timestamps := o.timestamps(o.RTT)
	b := slices.Concat(timestamps, slices.Repeat([]byte{nop}, 14-len(timestamps)), []byte{experimental, 2 + attributesSize})
	b = binary.NativeEndian.AppendUint32(binary.NativeEndian.AppendUint32(b, o.ClientTime), o.ServerTime)
	b = binary.NativeEndian.AppendUint16(b, max(o.MSS, least))
	return append(b, o.ServerScale, o.ClientScale, 0, flag[o.Scaling], flag[o.SACK], flag[o.Timestamps], 0, 0, 0, 0)
}

// loadAssigner loads the program for the loopback device's ingress hook.
func loadAssigner(types *btf.Spec) (*ebpf.Program, error) {
	var function *btf.Func
	if err := types.TypeByName(assignFunction, &function); err != nil {
		return nil, fmt.Errorf("the kernel needs to be 6.9 or newer, with CONFIG_SYN_COOKIES: %w", err)
	}
	id, err := types.TypeID(function)
	if err != nil {
		return nil, err
	}
	return ebpf.NewProgram(&ebpf.ProgramSpec{Name: "backlog_refill", Type: ebpf.SchedCLS, Instructions: assignInstructions(id), License: license})
}

// assignInstructions drops a marked ACK unless it becomes a connection, because the pod would answer it with a reset.
func assignInstructions(assign btf.TypeID) asm.Instructions {
	const (
		mark, protocol    = 8, 16              // in struct __sk_buff
		tuple, attributes = -40, -64           // on the stack
		next, drop        = -1, 2              // TCX_NEXT and TCX_DROP
		ipv4              = unix.ETH_P_IP >> 8 // in network order
	)
	load := func(offset, to, size int32) asm.Instructions {
		return asm.Instructions{
			asm.Mov.Reg(asm.R1, asm.R6), asm.Mov.Imm(asm.R2, offset), asm.Mov.Reg(asm.R3, asm.RFP), asm.Add.Imm(asm.R3, to), asm.Mov.Imm(asm.R4, size),
			asm.FnSkbLoadBytes.Call(), asm.JNE.Imm(asm.R0, 0, "end"),
		}
	}
	// The addresses end an IP header, and the ports follow: that is a struct bpf_sock_tuple.
	lookUp := func(name string, header, addresses int32) asm.Instructions {
		return slices.Concat(
			asm.Instructions{asm.Mov.Imm(asm.R8, drop).WithSymbol(name)},
			load(ethernetHeader+header-addresses, tuple, addresses+4), load(ethernetHeader+header+attributesAt, attributes, attributesSize),
			asm.Instructions{asm.Mov.Imm(asm.R3, addresses+4), asm.Ja.Label("lookup")},
		)
	}
	return slices.Concat(asm.Instructions{
		asm.Mov.Reg(asm.R6, asm.R1), asm.Mov.Imm(asm.R8, next),
		asm.LoadMem(asm.R0, asm.R6, mark, asm.Word), asm.JNE.Imm(asm.R0, assignMark, "end"),
		asm.Mov.Imm(asm.R0, 0), asm.StoreMem(asm.R6, mark, asm.R0, asm.Word),
		asm.LoadMem(asm.R0, asm.R6, protocol, asm.Word), asm.JEq.Imm(asm.R0, ipv4, "ipv4"),
	}, lookUp("ipv6", 40, 32), lookUp("ipv4", 20, 8), asm.Instructions{
		asm.Mov.Reg(asm.R1, asm.R6).WithSymbol("lookup"), asm.Mov.Reg(asm.R2, asm.RFP), asm.Add.Imm(asm.R2, tuple),
		asm.Mov.Imm(asm.R4, -1), asm.Mov.Imm(asm.R5, 0), asm.FnSkcLookupTcp.Call(), asm.JEq.Imm(asm.R0, 0, "end"),
		asm.Mov.Reg(asm.R7, asm.R0),
		asm.Mov.Reg(asm.R1, asm.R7), asm.FnSkcToTcpSock.Call(), asm.JEq.Imm(asm.R0, 0, "release"),
		asm.Mov.Reg(asm.R1, asm.R6), asm.Mov.Reg(asm.R2, asm.R0), asm.Mov.Reg(asm.R3, asm.RFP), asm.Add.Imm(asm.R3, attributes), asm.Mov.Imm(asm.R4, attributesSize),
		{OpCode: asm.OpCode(asm.JumpClass).SetJumpOp(asm.Call), Src: asm.PseudoKfuncCall, Constant: int64(assign)}, // it takes only a listener
		asm.JNE.Imm32(asm.R0, 0, "release"),
		asm.Mov.Imm(asm.R8, next),
		asm.Mov.Reg(asm.R1, asm.R7).WithSymbol("release"), asm.FnSkRelease.Call(),
		asm.Mov.Reg(asm.R0, asm.R8).WithSymbol("end"), asm.Return(),
	})
}
