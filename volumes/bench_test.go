package volumes

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/zeebo/xxh3"
)

// manyFiles makes n files of the given size, a hundred in each directory.
func manyFiles(b *testing.B, n, size int) string {
	b.Helper()
	root := b.TempDir()
	random := rand.NewChaCha8([32]byte{1})
	content := make([]byte, size)
	for i := range n {
		dir := filepath.Join(root, fmt.Sprintf("dir-%03d", i/100))
		require.NoError(b, os.MkdirAll(dir, 0o755))
		_, _ = random.Read(content)
		require.NoError(b, os.WriteFile(filepath.Join(dir, fmt.Sprintf("file-%05d", i)), content, 0o644))
	}
	awaitTick(b)
	return root
}

// BenchmarkPackUnchanged is the round under the freeze when nothing was written since the last one.
func BenchmarkPackUnchanged(b *testing.B) {
	root := manyFiles(b, 10_000, 100)
	known, _, err := Pack(b.Context(), io.Discard, root, Manifest{}, nil)
	require.NoError(b, err)
	b.ReportAllocs()
	for b.Loop() {
		var stats Stats
		known, stats, err = Pack(b.Context(), io.Discard, root, known, nil)
		if err != nil || stats.Compared != 0 {
			b.Fatal(stats, err)
		}
	}
}

// BenchmarkPackTouched is the round under the freeze when one page was written in each file since the last one, as by a database.
func BenchmarkPackTouched(b *testing.B) {
	const files, size = 512, 1 << 20
	root := manyFiles(b, files, size)
	known, _, err := Pack(b.Context(), io.Discard, root, Manifest{}, nil)
	require.NoError(b, err)
	b.SetBytes(files * size)
	for n := byte(0); b.Loop(); n++ {
		b.StopTimer()
		for i := range files {
			f, err := os.OpenFile(filepath.Join(root, fmt.Sprintf("dir-%03d", i/100), fmt.Sprintf("file-%05d", i)), os.O_WRONLY, 0)
			require.NoError(b, err)
			_, err = f.WriteAt([]byte{n}, int64(i)*1000)
			require.NoError(b, err)
			require.NoError(b, f.Close())
		}
		b.StartTimer()
		var stats Stats
		known, stats, err = Pack(b.Context(), io.Discard, root, known, nil)
		if err != nil || stats.Compared != files {
			b.Fatal(stats, err)
		}
	}
}

func BenchmarkPackAll(b *testing.B) {
	for _, size := range []int{4 << 10, 1 << 20, 64 << 20} {
		b.Run(fmt.Sprintf("files of %d KiB", size>>10), func(b *testing.B) {
			root := manyFiles(b, max(1, 128<<20/size/8), size)
			b.SetBytes(int64(max(1, 128<<20/size/8) * size))
			for b.Loop() {
				if _, _, err := Pack(b.Context(), io.Discard, root, Manifest{}, nil); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func BenchmarkApplyAll(b *testing.B) {
	for _, size := range []int{4 << 10, 1 << 20, 64 << 20} {
		b.Run(fmt.Sprintf("files of %d KiB", size>>10), func(b *testing.B) {
			root := manyFiles(b, max(1, 128<<20/size/8), size)
			var wire bytes.Buffer
			_, _, err := Pack(b.Context(), &wire, root, Manifest{}, nil)
			require.NoError(b, err)
			b.SetBytes(int64(max(1, 128<<20/size/8) * size))
			to := b.TempDir()
			for b.Loop() {
				if err := Apply(b.Context(), bytes.NewReader(wire.Bytes()), to); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkRoundOfSmallFiles is the round under the freeze at both ends, when one page was written in each of some hundred small files.
func BenchmarkRoundOfSmallFiles(b *testing.B) {
	const files, touched, size = 3000, 300, 104 << 10
	root, target := manyFiles(b, files, size), filepath.Join(b.TempDir(), "copy")
	require.NoError(b, os.Mkdir(target, 0o755))
	watch, err := OpenWatch(root)
	require.NoError(b, err)
	defer watch.Close()
	var known Manifest
	var snapshot bytes.Buffer
	round := func() (packing, applying time.Duration) {
		begun := time.Now()
		known, _, err = watch.Pack(b.Context(), &snapshot, known, Hints{Open: Inodes{}})
		require.NoError(b, err)
		packing = time.Since(begun)
		require.NoError(b, Apply(b.Context(), &snapshot, target))
		return packing, time.Since(begun) - packing
	}
	round()
	var packing, applying time.Duration
	for n := 0; b.Loop(); n++ {
		for _, i := range rand.Perm(files)[:touched] {
			f, err := os.OpenFile(filepath.Join(root, fmt.Sprintf("dir-%03d", i/100), fmt.Sprintf("file-%05d", i)), os.O_WRONLY, 0)
			require.NoError(b, err)
			_, err = f.WriteAt(fmt.Append(nil, n), rand.Int64N(size-20))
			require.NoError(b, errors.Join(err, f.Close()))
		}
		awaitTick(b)
		require.NoError(b, SyncFS(root))
		p, a := round()
		packing, applying = packing+p, applying+a
	}
	b.ReportMetric(float64(packing.Microseconds())/float64(b.N*touched), "µs/packed")
	b.ReportMetric(float64(applying.Microseconds())/float64(b.N*touched), "µs/applied")
}

// BenchmarkDigest measures the cost of hashing a block, compared with other digests.
func BenchmarkDigest(b *testing.B) {
	k, block := newKey(), unique(blockSize)
	for name, digest := range map[string]func(){
		"ours":     func() { k.sum(block) },
		"SHA-256":  func() { sha256.Sum256(block) },
		"XXH3-128": func() { xxh3.Hash128Seed(block, 1) },
	} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(blockSize)
			for b.Loop() {
				digest()
			}
		})
	}
}
