package memory

import (
	"errors"
	"math/bits"
	"unsafe"

	"golang.org/x/sys/unix"
)

// anonymousHuge is the kernel's name for MAP_ANONYMOUS|MAP_HUGETLB memory: HUGETLB_ANON_FILE in include/linux/hugetlb.h.
const anonymousHuge = "/anon_hugepage"

// hugeSizes are the possible huge page sizes in bytes: include/uapi/asm-generic/hugetlb_encode.h.
var hugeSizes = [...]uint64{64 << 10, 2 << 20, 32 << 20, 512 << 20, 1 << 30, 16 << 30}

// addHugeDevices adds the devices of shared huge pages to sizes. The kernel has one for each size that it supports.
func addHugeDevices(sizes map[uint64]uint64) {
	for _, size := range hugeSizes {
		if device, err := sharedDevice(unix.MFD_HUGETLB | bits.TrailingZeros64(size)<<unix.MFD_HUGE_SHIFT); err == nil {
			sizes[device] = size
		}
	}
}

// hugePages returns the allocated pages of a huge-page object of size bytes. lseek(2) reports all of it as data, and touching a
// hole would take a page from the host's pool. So the pages are touched under a userfaultfd that makes access to a hole fail.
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
