package backlog

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/btf"
	"golang.org/x/sys/unix"
)

// windowSize is how many bytes one run of the program copies.
const windowSize = 1 << 16

// license is that of the programs' instructions. The kernel lets only GPL-compatible programs read its structures.
const license = "Dual MIT/GPL"

// kernel follows the kernel's structures from a descriptor of this process. After an error, all reads return zeros.
type kernel struct {
	layout
	program *ebpf.Program
	window  []byte // the program's output

	assigner, finder *ebpf.Program
	noAssigner       error // why one of them is nil

	page, pageAddress uint64 // one struct page, and the address of the memory that it describes

	budget int // bytes of payload that may still be read
	err    error
}

func openKernel() (*kernel, error) {
	types, err := btf.LoadKernelSpec()
	if err != nil {
		return nil, fmt.Errorf("the kernel needs CONFIG_DEBUG_INFO_BTF: %w", err)
	}
	l, err := readLayout(types)
	if err != nil {
		return nil, err
	}
	output, err := ebpf.NewMap(&ebpf.MapSpec{Type: ebpf.Array, KeySize: 4, ValueSize: windowSize, MaxEntries: 1, Flags: unix.BPF_F_MMAPABLE})
	if err != nil {
		return nil, err
	}
	defer output.Close() // the program and the mapping keep it
	k := &kernel{layout: l, budget: maxBytes}
	if k.window, err = unix.Mmap(output.FD(), 0, windowSize, unix.PROT_READ, unix.MAP_SHARED); err != nil {
		return nil, fmt.Errorf("mapping the program's output: %w", err)
	}
	k.program, err = ebpf.NewProgram(&ebpf.ProgramSpec{
		Name: "backlog", Type: ebpf.RawTracepoint, Instructions: instructions(output), License: license,
	})
	if err == nil {
		err = k.findPages()
	}
	if err == nil {
		err = k.selfTest()
	}
	if err != nil {
		return nil, errors.Join(err, k.close())
	}
	if k.assigner, k.noAssigner = loadAssigner(types); k.noAssigner == nil {
		k.finder, k.noAssigner = loadFinder(output)
	}
	return k, nil
}

func (k *kernel) close() error {
	return errors.Join(k.program.Close(), k.assigner.Close(), k.finder.Close(), unix.Munmap(k.window))
}

// instructions returns a program that is never attached, only run. Its arguments are an address and a length, and it copies
// those bytes to the output. If the length is 0, it writes the address of the calling task instead.
func instructions(output *ebpf.Map) asm.Instructions {
	return asm.Instructions{
		asm.LoadMem(asm.R3, asm.R1, 0, asm.DWord),
		asm.LoadMem(asm.R2, asm.R1, 8, asm.DWord),
		asm.LoadMapValue(asm.R6, output.FD(), 0),
		asm.Mov.Imm(asm.R0, 1),
		asm.JGT.Imm(asm.R2, windowSize, "end"),
		asm.JEq.Imm(asm.R2, 0, "task"),
		asm.Mov.Reg(asm.R1, asm.R6),
		asm.FnProbeReadKernel.Call(),
		asm.Return(),
		asm.FnGetCurrentTask.Call().WithSymbol("task"),
		asm.StoreMem(asm.R6, 0, asm.R0, asm.DWord),
		asm.Mov.Imm(asm.R0, 0),
		asm.Return().WithSymbol("end"),
	}
}

// run runs the program. The result is valid until the next run.
func (k *kernel) run(address uint64, length int) []byte {
	if k.err == nil {
		arguments := binary.NativeEndian.AppendUint64(binary.NativeEndian.AppendUint64(nil, address), uint64(length))
		var code uint32
		if code, k.err = k.program.Run(&ebpf.RunOptions{Context: arguments}); k.err == nil && code != 0 {
			k.err = errors.New("the kernel's structures are not as expected")
		}
	}
	if k.err != nil {
		return make([]byte, max(length, 8))
	}
	return k.window
}

func (k *kernel) uint64(structure uint64, f field) uint64 {
	return binary.NativeEndian.Uint64(k.run(structure+k.offsets[f], 8))
}

func (k *kernel) uint32(structure uint64, f field) uint32 {
	return binary.NativeEndian.Uint32(k.run(structure+k.offsets[f], 4))
}

// bits reads a bit field, as a little-endian machine lays it out.
func (k *kernel) bits(structure uint64, f field) uint8 {
	m := k.members[f]
	return uint8(k.uint32(structure, f) >> (m.Offset % 8) & (1<<m.BitfieldSize - 1))
}

// object returns the socket or pipe behind a descriptor.
func (k *kernel) object(fd int) uint64 {
	task := binary.NativeEndian.Uint64(k.run(0, 0))
	files := k.uint64(k.uint64(k.uint64(task, taskFiles), filesTable), tableFiles)
	return k.uint64(binary.NativeEndian.Uint64(k.run(files+8*uint64(fd), 8)), fileObject)
}

func (k *kernel) sock(fd int) uint64 { return k.uint64(k.object(fd), socketSock) }

// list returns the elements of a linked list, from first until end.
func (k *kernel) list(first uint64, next field, end uint64) (all []uint64) {
	for at := first; at != end && k.err == nil; at = k.uint64(at, next) {
		if all = append(all, at); len(all) > maxListLength {
			k.err = fmt.Errorf("a queue has more than %d entries", maxListLength)
		}
	}
	return all
}

func (k *kernel) receiveQueue(sock uint64) []uint64 {
	return k.list(k.uint64(sock, sockQueue), skbNext, sock+k.offsets[sockQueue])
}

// payload returns the data of a struct sk_buff: its linear part, then its fragments of pages (include/linux/skbuff.h).
func (k *kernel) payload(skb uint64) []byte {
	length := k.uint32(skb, skbLength)
	data := k.appendBytes(nil, k.uint64(skb, skbData), length-k.uint32(skb, skbPaged))
	shared := k.uint64(skb, skbHead) + uint64(k.uint32(skb, skbEnd))
	for i := range uint64(k.run(shared+k.offsets[skbFragCount], 1)[0]) {
		const size = 16 // of a skb_frag_t: the page, the length and the offset
		frag, order := k.run(shared+k.offsets[skbFrags]+i*size, size), binary.NativeEndian
		pages := int64(order.Uint64(frag)-k.page) / k.pageStruct
		data = k.appendBytes(data, k.pageAddress+uint64(pages*int64(os.Getpagesize()))+uint64(order.Uint32(frag[12:])), order.Uint32(frag[8:]))
	}
	if k.err == nil && len(data) != int(length) {
		k.err = fmt.Errorf("found %d bytes in a buffer of %d", len(data), length)
	}
	return data
}

func (k *kernel) appendBytes(data []byte, address uint64, length uint32) []byte {
	if k.budget -= int(length); k.budget < 0 && k.err == nil {
		k.err = fmt.Errorf("they hold more than %d MiB", maxBytes>>20)
	}
	for left := int(length); left > 0 && k.err == nil; left, address = left-windowSize, address+windowSize {
		n := min(left, windowSize)
		data = append(data, k.run(address, n)[:n]...)
	}
	return data
}

// findPages sets k.page and k.pageAddress. Pages and their descriptions are two parallel arrays, whose positions change at every
// boot. One page of our own gives both: a packet socket refers to its ring by address, and a pipe to the same memory by page.
func (k *kernel) findPages() error {
	ring, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0) // protocol 0 receives nothing
	if err != nil {
		return fmt.Errorf("opening a packet socket: %w", err)
	}
	defer unix.Close(ring)
	size := uint32(os.Getpagesize())
	if err := unix.SetsockoptTpacketReq(ring, unix.SOL_PACKET, unix.PACKET_RX_RING, &unix.TpacketReq{Block_size: size, Block_nr: 1, Frame_size: size, Frame_nr: 1}); err != nil {
		return fmt.Errorf("creating a packet ring: %w", err)
	}
	memory, err := unix.Mmap(ring, 0, int(size), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return fmt.Errorf("mapping a packet ring: %w", err)
	}
	defer unix.Munmap(memory) //nolint:errcheck // it was mapped just now
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		return err
	}
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	if _, err := unix.Vmsplice(pipe[1], []unix.Iovec{{Base: &memory[0], Len: 1}}, 0); err != nil {
		return fmt.Errorf("passing a page to a pipe: %w", err)
	}
	k.pageAddress = k.uint64(k.uint64(k.sock(ring)+k.offsets[packetRing], ringBlocks), blockBuffer)
	k.page = k.uint64(k.uint64(k.object(pipe[0]), pipeBuffers), pipePage)
	return k.err
}

// selfTest checks that what was written to a socket is read correctly.
func (k *kernel) selfTest() error {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer unix.Close(pair[0])
	defer unix.Close(pair[1])
	sent := make([]byte, 100_000) // several buffers, each with fragments
	_, _ = rand.Read(sent)        // never fails
	n, err := unix.Write(pair[0], sent)
	if err != nil {
		return err
	}
	var found [][]byte
	for _, skb := range k.receiveQueue(k.sock(pair[1])) {
		found = append(found, k.payload(skb))
	}
	if k.err == nil && !bytes.Equal(slices.Concat(found...), sent[:n]) {
		return errors.New("this kernel stores socket buffers in an unknown way")
	}
	return k.err
}
