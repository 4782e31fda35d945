package kernelstate

import (
	"fmt"
	"slices"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/bpf"
)

// Socket is what getsockopt(2) can't tell about a socket, or only once.
type Socket struct {
	Inode          uint64
	Error          unix.Errno // what SO_ERROR would return and clear
	MulticastIndex int        // the interface of IP_MULTICAST_IF
	Queued         int        // messages in the error queue
	ZeroCopies     uint32     // the number of the next MSG_ZEROCOPY send
	TimestampKey   uint32     // the counter of SOF_TIMESTAMPING_OPT_ID
}

// Sockets returns those sockets of a process that have any such state.
func (r *Reader) Sockets(pid int) ([]Socket, error) {
	all, err := collect(r.files, pid, parseSocket)
	if err != nil {
		return nil, fmt.Errorf("reading the sockets of process %d: %w", pid, err)
	}
	return all, nil
}

func parseSocket(line string) (s Socket, err error) {
	_, err = fmt.Sscan(line, &s.Inode, &s.Error, &s.MulticastIndex, &s.Queued, &s.ZeroCopies, &s.TimestampKey)
	return s, err
}

// socketsProgram prints a line for each of them. The kernel calls it with a struct bpf_iter__task_file.
func socketsProgram(k *bpf.Kernel) asm.Instructions {
	const (
		fileAt       = 24 // offset in the context
		file, socket = asm.R7, asm.R8
		index        = 2 // among the values
	)
	familyAt, _ := k.Field("sock.__sk_common.skc_family")
	typeAt, _ := k.Field("sock.sk_type")
	code := slices.Concat(
		asm.Instructions{
			asm.Mov.Reg(context, asm.R1), asm.LoadMem(file, context, fileAt, asm.DWord), asm.JEq.Imm(file, 0, "end"),
			asm.Mov.Reg(asm.R1, file), asm.FnSockFromFile.Call(), asm.JEq.Imm(asm.R0, 0, "end"),
		},
		k.Read(socket, asm.R0, "socket.sk"), asm.Instructions{asm.JEq.Imm(socket, 0, "end")},
		k.Read(asm.R0, file, "file.f_inode", "inode.i_ino"), asm.Instructions{store(0, asm.R0)},
		fetch(k, 1, socket, "sock.sk_err"),
		fetch(k, index, socket, "inet_sock.mc_index"),
		fetch(k, 3, socket, "sock.sk_error_queue.qlen"),
		fetch(k, 4, socket, "sock.sk_zckey"),
		fetch(k, 5, socket, "sock.sk_tskey"),
		// Only IP sockets have the index, and TCP uses it for something else.
		asm.Instructions{
			asm.LoadMem(asm.R0, socket, typeAt, asm.Half), asm.JEq.Imm(asm.R0, unix.SOCK_STREAM, "no index"),
			asm.LoadMem(asm.R0, socket, familyAt, asm.Half), asm.JEq.Imm(asm.R0, unix.AF_INET, "any"), asm.JEq.Imm(asm.R0, unix.AF_INET6, "any"),
			asm.Mov.Imm(asm.R0, 0).WithSymbol("no index"), store(index, asm.R0),
			asm.Mov.Imm(asm.R0, 0).WithSymbol("any"),
		},
	)
	for value := 1; value <= 5; value++ {
		code = append(code, load(asm.R1, value), asm.Or.Reg(asm.R0, asm.R1))
	}
	code = append(code, asm.JEq.Imm(asm.R0, 0, "end"))
	return append(code, printAndEnd("%lu", "%u", "%d", "%u", "%u", "%u")...)
}
