package writes

import (
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/bpf"
)

// An operation is a file system entry point that can change a file's content: Documentation/filesystems/vfs.rst. The kernel
// calls each through a pointer, so none is inlined.
type operation uint64

const (
	writeIter   operation = iota // every write, also direct, asynchronous and spliced ones
	fallocate                    // punches holes and shifts data
	setattr                      // truncates
	pageMkwrite                  // makes a mapped page writable
	remapRange                   // clones
	ioctl                        // can swap the extents of two files
	evictInode                   // frees the inode number for reuse
)

// functionsOf returns the kernel function for each operation of a file system, given its statfs(2) type. See fs/ext4/file.c and
// fs/xfs/xfs_file.c.
func functionsOf(fs int64) map[operation]string {
	switch fs {
	case unix.EXT4_SUPER_MAGIC:
		return map[operation]string{
			writeIter: "ext4_file_write_iter", fallocate: "ext4_fallocate", setattr: "ext4_setattr", pageMkwrite: "ext4_page_mkwrite",
			ioctl: "ext4_ioctl", evictInode: "ext4_evict_inode",
		}
	case unix.XFS_SUPER_MAGIC:
		return map[operation]string{
			writeIter: "xfs_file_write_iter", fallocate: "xfs_file_fallocate", setattr: "xfs_vn_setattr", pageMkwrite: "xfs_filemap_page_mkwrite",
			ioctl: "xfs_file_ioctl", evictInode: "xfs_fs_destroy_inode", remapRange: "xfs_file_remap_range",
		}
	}
	return nil
}

// event is the record that a program emits when an operation returns.
type event struct {
	operation operation
	inode     uint64
	value     int64 // writeIter: the result; fallocate: the offset; ioctl: the command
	end       int64 // writeIter: the file position afterwards
}

const eventSize = 32

// Registers of a program.
const (
	arguments                  = asm.R1 // of the traced function, followed by its result
	theInode, theValue, theEnd = asm.R6, asm.R7, asm.R8
)

// read returns the instructions that load the fields of an event.
func (o operation) read(k *bpf.Kernel) asm.Instructions {
	argument := func(to asm.Register, n int16, fields ...string) asm.Instructions {
		return append(asm.Instructions{asm.LoadMem(to, arguments, 8*n, asm.DWord)}, k.Read(to, to, fields...)...)
	}
	const ofFile = "file.f_inode"
	switch o {
	case writeIter:
		return slices.Concat(argument(theInode, 0, "kiocb.ki_filp", ofFile), argument(theValue, 2), argument(theEnd, 0, "kiocb.ki_pos"))
	case fallocate:
		return slices.Concat(argument(theInode, 0, ofFile), argument(theValue, 2))
	case setattr:
		return argument(theInode, 1, "dentry.d_inode")
	case pageMkwrite:
		return argument(theInode, 0, "vm_fault.vma", "vm_area_struct.vm_file", ofFile)
	case remapRange:
		return argument(theInode, 2, ofFile)
	case ioctl:
		return slices.Concat(argument(theInode, 0, ofFile), argument(theValue, 1))
	default:
		return argument(theInode, 0)
	}
}

// program returns a program that reports the operation on device to events, and counts in lost the events that did not fit.
func (o operation) program(k *bpf.Kernel, device uint64, events, lost *ebpf.Map) asm.Instructions {
	const minorBits = 20 // of the kernel's own dev_t: include/linux/kdev_t.h
	return slices.Concat(
		asm.Instructions{asm.Mov.Imm(theValue, 0), asm.Mov.Imm(theEnd, 0)},
		o.read(k),
		k.Read(asm.R2, theInode, "inode.i_sb", "super_block.s_dev"),
		asm.Instructions{asm.JNE.Imm32(asm.R2, int32(unix.Major(device)<<minorBits|unix.Minor(device)), "end")},
		k.Read(theInode, theInode, "inode.i_ino"),
		asm.Instructions{
			asm.Mov.Imm(asm.R2, int32(o)),
			asm.StoreMem(asm.RFP, -32, asm.R2, asm.DWord),
			asm.StoreMem(asm.RFP, -24, theInode, asm.DWord),
			asm.StoreMem(asm.RFP, -16, theValue, asm.DWord),
			asm.StoreMem(asm.RFP, -8, theEnd, asm.DWord),
			asm.LoadMapPtr(asm.R1, events.FD()),
			asm.Mov.Reg(asm.R2, asm.RFP),
			asm.Add.Imm(asm.R2, -eventSize),
			asm.Mov.Imm(asm.R3, eventSize),
			asm.Mov.Imm(asm.R4, unix.BPF_RB_NO_WAKEUP),
			asm.FnRingbufOutput.Call(),
			asm.JEq.Imm(asm.R0, 0, "end"),
			asm.LoadMapValue(asm.R1, lost.FD(), 0),
			asm.Mov.Imm(asm.R2, 1),
			asm.AddAtomic.Mem(asm.R1, asm.R2, asm.DWord, 0),
			asm.Mov.Imm(asm.R0, 0).WithSymbol("end"),
			asm.Return(),
		},
	)
}
