package store

import (
	"fmt"
	"math/bits"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// bitmap is a bit array in a mapped file that several processes may share.
type bitmap struct {
	data  []byte
	words []uint32
}

func bitmapSize(n int) int { return (n + 31) / 32 * 4 }

// createBitmap creates a file of n zero bits. It allocates the blocks, because a write through a mapping raises SIGBUS on a
// full file system.
func createBitmap(path string, n int) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	return reserve(f, int64(max(bitmapSize(n), 4)))
}

// reserve extends f to size and allocates all its blocks.
func reserve(f *os.File, size int64) error {
	for {
		switch err := unix.Fallocate(int(f.Fd()), 0, 0, size); err {
		case nil:
			return nil
		case unix.EINTR:
		case unix.EOPNOTSUPP: // for example on NFS
			_, err := f.WriteAt(make([]byte, size), 0)
			return err
		default:
			return &os.PathError{Op: "fallocate", Path: f.Name(), Err: err}
		}
	}
}

func openBitmap(path string, n int) (*bitmap, error) {
	data, err := mapFile(path, os.O_RDWR, unix.PROT_READ|unix.PROT_WRITE)
	if err != nil {
		return nil, err
	}
	if len(data) < bitmapSize(n) {
		_ = unix.Munmap(data)
		return nil, fmt.Errorf("%s has %d bytes instead of %d", path, len(data), bitmapSize(n))
	}
	return &bitmap{data: data, words: array[uint32](data, 0, uint32(len(data)/4))}, nil
}

func (b *bitmap) get(i uint32) bool {
	return atomic.LoadUint32(&b.words[i/32])&(1<<(i%32)) != 0
}

// set sets bit i and reports whether it was 0.
func (b *bitmap) set(i uint32) bool {
	return atomic.OrUint32(&b.words[i/32], 1<<(i%32))&(1<<(i%32)) == 0
}

// count returns the number of set bits.
func (b *bitmap) count() int {
	n := 0
	for i := range b.words {
		n += bits.OnesCount32(atomic.LoadUint32(&b.words[i]))
	}
	return n
}

// countIn returns the number of set bits in [from, to).
func (b *bitmap) countIn(from, to uint32) int {
	n := 0
	for i := from; i < to; {
		if i%32 == 0 && to-i >= 32 {
			n += bits.OnesCount32(atomic.LoadUint32(&b.words[i/32]))
			i += 32
			continue
		}
		if b.get(i) {
			n++
		}
		i++
	}
	return n
}

func (b *bitmap) close() error { return unix.Munmap(b.data) }

// mapFile maps a whole file, shared.
func mapFile(path string, flag, prot int) ([]byte, error) {
	f, err := os.OpenFile(path, flag, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() == 0 {
		return nil, fmt.Errorf("%s is empty", path)
	}
	data, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), prot, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("mapping %s: %w", path, err)
	}
	return data, nil
}
