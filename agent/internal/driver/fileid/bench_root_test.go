//go:build root

package fileid

import (
	"math/rand/v2"
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

func BenchmarkMemorySearch(b *testing.B) {
	heap := make([]byte, 1<<30)
	_, err := rand.NewChaCha8([32]byte{}).Read(heap)
	require.NoError(b, err)
	b.SetBytes(int64(len(heap)))
	var f Finder
	for b.Loop() {
		f.Forget("u")
		_, err := f.connected(b.Context(), os.Getpid(), []candidate{{pod: "u", path: "/data/empty"}})
		require.NoError(b, err)
	}
	runtime.KeepAlive(heap)
}
