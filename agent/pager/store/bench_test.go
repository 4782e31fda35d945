package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

const gib = 1 << 30

// inMemory makes a store on a tmpfs.
func inMemory(b *testing.B, limit int64) *Store {
	b.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "store")
	require.NoError(b, err)
	b.Cleanup(func() { os.RemoveAll(dir) })
	s, err := Create(dir+"/store", limit)
	require.NoError(b, err)
	b.Cleanup(func() { s.Close() })
	return s
}

func BenchmarkReceive(b *testing.B) {
	const pages = 256 * mib / pager.PageSize
	for _, packed := range []bool{false, true} {
		b.Run(fmt.Sprintf("packed=%t", packed), func(b *testing.B) {
			var stream bytes.Buffer
			e, err := batch.NewEncoder(&stream, batch.EncoderOptions{Seed: seed})
			require.NoError(b, err)
			rng := rand.NewChaCha8([32]byte{})
			content := make([]byte, 64*pager.PageSize)
			for i := 0; i < pages; i += 64 {
				rng.Read(content)
				if packed { // half of each page is text
					for p := range 64 {
						copy(content[p*pager.PageSize:], bytes.Repeat([]byte("the quick brown fox jumps. "), 76))
					}
				}
				require.NoError(b, e.Pages(run(web, uint64(i)*pager.PageSize, 64), pager.Slot(i+1), content))
			}
			require.NoError(b, e.Flush())
			b.ReportMetric(float64(stream.Len())/mib, "wire-MiB")
			b.SetBytes(pages * pager.PageSize)
			for b.Loop() {
				s := inMemory(b, gib)
				require.NoError(b, s.Receive(context.Background(), bytes.NewReader(stream.Bytes())))
				require.NoError(b, Remove(s.dir))
			}
		})
	}
}

// shapes are page layouts: the slot of each of n pages, and its position in the address space.
var shapes = []struct {
	name  string
	order func(rng *rand.Rand, n int) []int
	place func(i int) int
}{
	{"contiguous", inOrder, func(i int) int { return i }},
	{"shuffled", (*rand.Rand).Perm, func(i int) int { return i }},
	{"100k extents", (*rand.Rand).Perm, func(i int) int { return i + i/10 }},
	{"1M extents", (*rand.Rand).Perm, func(i int) int { return 10 * i }},
}

func inOrder(_ *rand.Rand, n int) []int {
	order := make([]int, n)
	for i := range order {
		order[i] = i
	}
	return order
}

// big returns a store of n pages with fake hashes and no content.
func big(b *testing.B, n int, order []int, place func(i int) int) *Store {
	s := inMemory(b, 8*gib)
	require.NoError(b, s.vacate(run(web, 0, 1), pager.Slot(n)))
	for i, slot := range order {
		at := pager.Slot(slot + 1)
		binary.LittleEndian.PutUint32(s.slots.hash(at)[:], uint32(at))
		if err := s.set(run(web, uint64(place(i))*pager.PageSize, 1), from(at)); err != nil {
			b.Fatal(err)
		}
	}
	s.ended = true
	return s
}

// processor returns the CPU time used so far, which is more reliable than wall time on a busy machine.
func processor(b *testing.B) time.Duration {
	var u unix.Rusage
	require.NoError(b, unix.Getrusage(unix.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkSeal seals the table of 4 GiB.
func BenchmarkSeal(b *testing.B) {
	for _, shape := range shapes {
		b.Run(shape.name, func(b *testing.B) {
			n := 4 * gib / pager.PageSize
			order := shape.order(rand.New(rand.NewPCG(1, 1)), n)
			before := heap()
			s := big(b, n, order, shape.place)
			tables := heap() - before
			runtime.KeepAlive(order)
			var busy time.Duration
			for b.Loop() {
				start := processor(b)
				require.NoError(b, s.Seal(s.sum))
				busy += processor(b) - start
			}
			o := open(b, s.dir)
			b.ReportMetric(float64(busy.Microseconds())/1e3/float64(b.N), "cpu-ms")
			b.ReportMetric(float64(len(o.table.extents)), "extents")
			b.ReportMetric(float64(len(o.mapping))/4/mib, "MiB-table/GiB")
			b.ReportMetric(float64(tables)/4/mib, "MiB-memory/GiB")
		})
	}
}

func BenchmarkSealed(b *testing.B) {
	for _, shape := range shapes[:3] {
		b.Run(shape.name, func(b *testing.B) {
			n := 4 * gib / pager.PageSize
			s := big(b, n, shape.order(rand.New(rand.NewPCG(1, 1)), n), shape.place)
			require.NoError(b, s.Seal(s.sum))
			b.Run("open", func(b *testing.B) {
				for b.Loop() {
					o, err := Open(s.dir)
					require.NoError(b, err)
					require.NoError(b, o.Close())
				}
			})
			b.Run("first drop", func(b *testing.B) {
				for b.Loop() {
					o, err := Open(s.dir)
					require.NoError(b, err)
					o.View(web).Drop(0, 1)
					require.NoError(b, o.Close())
				}
			})
			o := open(b, s.dir)
			b.Run("lookup", func(b *testing.B) {
				v, i := o.View(web), uint64(0)
				for b.Loop() {
					v.Lookup(i % uint64(n) * pager.PageSize)
					i += 7919
				}
			})
		})
	}
}

// heap returns the size of the live heap.
func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// BenchmarkWrite compares ways to write contents to the file of the pages: a system call for each 256 KiB, or a mapping whose
// blocks are allocated first so that a full file system is an error.
func BenchmarkWrite(b *testing.B) {
	const size, part = 256 * mib, 256 << 10
	content := make([]byte, part)
	rand.NewChaCha8([32]byte{}).Read(content)
	b.Run("pwrite", func(b *testing.B) {
		b.SetBytes(size)
		for b.Loop() {
			s := inMemory(b, gib)
			for i := 0; i < size; i += part {
				require.NoError(b, s.write(pager.Slot(i/pager.PageSize), content))
			}
			require.NoError(b, Remove(s.dir))
		}
	})
	b.Run("mmap", func(b *testing.B) {
		b.SetBytes(size)
		for b.Loop() {
			s := inMemory(b, gib)
			require.NoError(b, s.file.Truncate(size))
			data, err := unix.Mmap(int(s.file.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			require.NoError(b, err)
			for i := 0; i < size; i += part {
				require.NoError(b, unix.Fallocate(int(s.file.Fd()), 0, int64(i), part))
				copy(data[i:], content)
			}
			require.NoError(b, unix.Munmap(data))
			require.NoError(b, Remove(s.dir))
		}
	})
}
