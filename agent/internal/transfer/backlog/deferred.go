package backlog

import (
	"encoding/binary"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
)

// A request socket knows neither of these. The client's next segments correct them.
const (
	assumedWindow = 16 << 10
	assumedRTT    = 100 // in milliseconds
)

const ethernetHeader = 14

// Request is a socket in the state SYN_RECV, as sock_diag(7) lists it.
type Request struct {
	Client, Server netip.AddrPort
	Cookie         uint64
}

// Deferred returns the requests that the client has completed, but the listener has not: it has TCP_DEFER_ACCEPT, or its queue is full.
// It returns no more than fit into a queue behind so many others. The calling thread must be in their network namespace.
func (r *Reader) Deferred(requests []Request, others int) (all []Outside, err error) {
	setting, err := os.ReadFile("/proc/sys/net/core/somaxconn")
	if err != nil {
		return nil, err
	}
	limit, err := strconv.Atoi(strings.TrimSpace(string(setting)))
	if err != nil {
		return nil, err
	}
	err = r.with(func(k *kernel) {
		for _, q := range requests {
			if h, ok := k.deferred(q); ok && others+len(all) < limit {
				all = append(all, Outside{Client: q.Client, Server: q.Server, Handshake: h})
			}
		}
	})
	return all, err
}

// deferred reads a request. ok is false if it is gone, or if its client may still need a SYN-ACK.
func (k *kernel) deferred(q Request) (h Handshake, ok bool) {
	request, now := k.lookUp(q.Client, q.Server)
	if request == 0 || k.uint64(request, sockCookie) != q.Cookie {
		return h, false
	}
	h = Handshake{
		ClientSequence: k.uint32(request, requestPeerISN) + 1, ServerSequence: k.uint32(request, requestOwnISN) + 1,
		MSS: uint16(k.uint32(request, requestMSS)), SACK: k.bits(request, requestSACK) != 0, Window: assumedWindow, RTT: assumedRTT,
		Scaling: k.bits(request, requestScaling) != 0, ClientScale: k.bits(request, requestPeerScale), ServerScale: k.bits(request, requestOwnScale),
		Timestamps: k.bits(request, requestTimestamps) != 0, ClientTime: k.uint32(request, requestPeerTime),
		ServerTime: uint32(now.Milliseconds()) + k.uint32(request, requestTimeOffset) + 1,
	}
	return h, k.bits(request, requestAcked) != 0 && k.uint64(request, sockCookie) == q.Cookie // its timer may have freed it meanwhile
}

// lookUp returns the socket that would get a client's segment, or 0, and TCP's clock, which ignores time namespaces.
func (k *kernel) lookUp(client, server netip.AddrPort) (sock uint64, now time.Duration) {
	if k.err != nil || k.finder == nil { // on an older kernel, a standby is worth more than these connections
		return 0, 0
	}
	frame := slices.Concat(make([]byte, ethernetHeader), client.Addr().AsSlice(), server.Addr().AsSlice())
	frame = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(frame, client.Port()), server.Port())
	var found uint32
	if found, k.err = k.finder.Run(&ebpf.RunOptions{Data: frame}); k.err != nil || found != 1 {
		return 0, 0
	}
	return binary.NativeEndian.Uint64(k.window), time.Duration(binary.NativeEndian.Uint64(k.window[8:]))
}

// loadFinder loads the program of lookUp. It is never attached, only run on a frame that holds a struct bpf_sock_tuple.
func loadFinder(output *ebpf.Map) (*ebpf.Program, error) {
	const tuple, ipv4, ipv6 = -40, 12, 36 // its place on the stack, and its sizes
	return ebpf.NewProgram(&ebpf.ProgramSpec{Name: "backlog_find", Type: ebpf.SchedCLS, License: license, Instructions: asm.Instructions{
		asm.Mov.Reg(asm.R6, asm.R1), asm.LoadMapValue(asm.R7, output.FD(), 0),
		asm.Mov.Imm(asm.R8, ipv4), asm.LoadMem(asm.R0, asm.R6, 0, asm.Word), asm.JEq.Imm(asm.R0, ethernetHeader+ipv4, "load"), asm.Mov.Imm(asm.R8, ipv6),
		asm.Mov.Imm(asm.R2, ethernetHeader).WithSymbol("load"), asm.Mov.Reg(asm.R3, asm.RFP), asm.Add.Imm(asm.R3, tuple), asm.Mov.Reg(asm.R4, asm.R8),
		asm.FnSkbLoadBytes.Call(), asm.JNE.Imm(asm.R0, 0, "end"),
		asm.Mov.Reg(asm.R1, asm.R6), asm.Mov.Reg(asm.R2, asm.RFP), asm.Add.Imm(asm.R2, tuple), asm.Mov.Reg(asm.R3, asm.R8),
		asm.Mov.Imm(asm.R4, -1), asm.Mov.Imm(asm.R5, 0), asm.FnSkcLookupTcp.Call(), asm.JEq.Imm(asm.R0, 0, "end"),
		asm.StoreMem(asm.R7, 0, asm.R0, asm.DWord), asm.Mov.Reg(asm.R1, asm.R0), asm.FnSkRelease.Call(),
		asm.FnKtimeGetNs.Call(), asm.StoreMem(asm.R7, 8, asm.R0, asm.DWord), asm.Mov.Imm(asm.R0, 1),
		asm.Return().WithSymbol("end"),
	}})
}
