package main

import (
	"os"

	"golang.org/x/sys/unix"
)

// private is memory that no other process can have; all other kinds but "locked" and "huge" could be shared.
const private = "private"

// mapped is new memory of a kind, of that many bytes.
func mapped(kind string, size int) ([]byte, error) {
	const access = unix.PROT_READ | unix.PROT_WRITE
	switch kind {
	case private:
		return unix.Mmap(-1, 0, size, access, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	case "locked": // as Vault and Elasticsearch do
		if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE); err != nil {
			return nil, err
		}
		return mapped(private, size)
	case "anonymous":
		return unix.Mmap(-1, 0, size, access, unix.MAP_SHARED|unix.MAP_ANONYMOUS)
	case "huge":
		return unix.Mmap(-1, 0, size, access, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_HUGETLB)
	case "anonymous-huge": // as PostgreSQL does where the host has huge pages
		return unix.Mmap(-1, 0, size, access, unix.MAP_SHARED|unix.MAP_ANONYMOUS|unix.MAP_HUGETLB)
	case "sysv":
		id, err := unix.SysvShmGet(unix.IPC_PRIVATE, size, unix.IPC_CREAT|0o600)
		if err != nil {
			return nil, err
		}
		pages, err := unix.SysvShmAttach(id, 0, 0)
		if err == nil {
			_, err = unix.SysvShmCtl(id, unix.IPC_RMID, nil) // it lives as long as this process
		}
		return pages, err
	case "memfd":
		fd, err := unix.MemfdCreate("memtouch", unix.MFD_CLOEXEC)
		if err != nil {
			return nil, err
		}
		return mapFile(os.NewFile(uintptr(fd), kind), size)
	}
	f, err := os.OpenFile(kind, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	return mapFile(f, size)
}

// mapFile gives a file its size and maps it.
func mapFile(f *os.File, size int) ([]byte, error) {
	defer f.Close()
	if err := f.Truncate(int64(size)); err != nil {
		return nil, err
	}
	return unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
}
