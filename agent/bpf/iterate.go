package bpf

import (
	"os"
	"unsafe"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// IterateThread opens the output of an iterator program for one thread. cilium/ebpf can only iterate over all threads.
func IterateThread(program *ebpf.Program, tid int) (*os.File, error) {
	return iterate(program, tasks{tid: uint32(tid)})
}

// IterateProcess is like IterateThread, for all threads of one process.
func IterateProcess(program *ebpf.Program, pid int) (*os.File, error) {
	return iterate(program, tasks{pid: uint32(pid)})
}

// tasks is union bpf_iter_link_info of linux/bpf.h.
type tasks struct{ tid, pid, _, _ uint32 }

func iterate(program *ebpf.Program, task tasks) (*os.File, error) {
	link, err := create(unix.BPF_LINK_CREATE, &struct {
		program, _, attachType, _ uint32
		info                      unsafe.Pointer
		infoSize, _               uint32
	}{program: uint32(program.FD()), attachType: unix.BPF_TRACE_ITER, info: unsafe.Pointer(&task), infoSize: uint32(unsafe.Sizeof(task))})
	if err != nil {
		return nil, err
	}
	defer link.Close()
	return create(unix.BPF_ITER_CREATE, &struct{ link, _ uint32 }{link: uint32(link.Fd())})
}

// create runs a bpf(2) command that returns a descriptor.
func create[Attributes any](command uintptr, a *Attributes) (*os.File, error) {
	fd, _, errno := unix.Syscall(unix.SYS_BPF, command, uintptr(unsafe.Pointer(a)), unsafe.Sizeof(*a))
	if errno != 0 {
		return nil, os.NewSyscallError("bpf", errno)
	}
	return os.NewFile(fd, "bpf"), nil
}
