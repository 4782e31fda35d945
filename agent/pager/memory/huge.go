package memory

import (
	"errors"
	"math/bits"
	"unsafe"

	"golang.org/x/sys/unix"
)

// anonymousHuge is what the kernel calls memory of MAP_ANONYMOUS|MAP_HUGETLB: HUGETLB_ANON_FILE in include/linux/hugetlb.h.
const anonymousHuge = "/anon_hugepage"

// hugeSizes are those of huge pages that processors have, in bytes: include/uapi/asm-generic/hugetlb_encode.h.
var hugeSizes = [...]uint64{64 << 10, 2 << 20, 32 << 20, 512 << 20, 1 << 30, 16 << 30}

// addHugeDevices notes where the kernel has huge pages that are shared without a file: on a device for each size that it knows.
func addHugeDevices(sizes map[uint64]uint64) {
	for _, size := range hugeSizes {
		if device, err := sharedDevice(unix.MFD_HUGETLB | bits.TrailingZeros64(size)<<unix.MFD_HUGE_SHIFT); err == nil {
			sizes[device] = size
		}
	}
}

// hugePages finds the pages of an object that has huge ones, and that size in bytes. lseek(2) takes all of it for data, and to touch a hole
// would take a page of the host's pool; but not where a userfaultfd refuses what is missing.
func (o *object) hugePages(size uint64) (present []span, err error) {
	const sigbus, registerMissing = 1 << 7, 1 << 0 // UFFD_FEATURE_SIGBUS, UFFDIO_REGISTER_MODE_MISSING
	pages, err := unix.Mmap(o.fd, 0, int(size), unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_NORESERVE)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, unix.Munmap(pages)) }()
	uffd, err := newUserfaultfd()
	if err != nil {
		return nil, err
	}
	defer unix.Close(uffd)
	if err := ioctl(uffd, ioctlUffdAPI, unsafe.Pointer(&uffdioAPI{api: uffdAPI, features: sigbus})); err != nil {
		return nil, err
	}
	all := uffdioRegister{start: uint64(uintptr(unsafe.Pointer(unsafe.SliceData(pages)))), length: size, mode: registerMissing}
	if err := ioctl(uffd, ioctlUffdRegister, unsafe.Pointer(&all)); err != nil {
		return nil, err
	}
	for at := uint64(0); at < size; at += o.page {
		switch err := unix.Madvise(pages[at:at+o.page], unix.MADV_POPULATE_READ); { // Linux 5.14
		case err == nil:
			present = add(present, span{at, at + o.page})
		case !errors.Is(err, unix.EFAULT):
			return nil, err
		}
	}
	return present, nil
}
