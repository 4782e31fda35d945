package volumes

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

const tableSize = 3*chunkSize + 2*blockSize + 100

// copying is an operation on a file named table, and how many bytes of content it should cause to be sent.
type copying struct {
	script string
	cross  int64
}

func copies() map[string]copying {
	return map[string]copying{
		"a copy":                          {"cp table backup", 0},
		"a directory of copies":           {"mkdir d; cp table d/1; cp table d/2", 0},
		"a copy that replaces another":    {"cp table other", 0},
		"a copy that differs in a chunk":  {"cp table z; echo x | dd of=z bs=1 seek=300000 conv=notrunc", chunkSize},
		"chunks in another order":         {"dd if=table of=z bs=256K skip=2 count=1; dd if=table bs=256K count=1 >>z", 0},
		"a copy of what was renamed":      {"mv table a; cp a z", 0},
		"a copy of what has just changed": {"echo x | dd of=table conv=notrunc; cp table z", blockSize},
		"two new files that are equal":    {"head -c 65536 /dev/urandom >a; cp a z", 65536},
		"a copy of what changes then":     {"cp table a; echo x | dd of=table conv=notrunc", chunkSize + blockSize},
		"a copy of what is removed":       {"cp table a; rm table", tableSize},
		"zeros that were written":         {"head -c 65536 /dev/zero >a; cp a z", 2 * 65536},
	}
}

// tables returns two directories with a table each, and the snapshot that has made the second.
func tables(t *testing.T) (from, to string, known Manifest, first []byte) {
	t.Helper()
	from, to = t.TempDir(), t.TempDir()
	for _, name := range []string{"table", "other"} {
		require.NoError(t, os.WriteFile(filepath.Join(from, name), unique(tableSize), 0o644))
	}
	awaitTick(t)
	var snapshot bytes.Buffer
	known, _, err := Pack(t.Context(), &snapshot, from, Manifest{}, nil)
	require.NoError(t, err)
	require.NoError(t, Apply(t.Context(), bytes.NewReader(snapshot.Bytes()), to))
	return from, to, known, snapshot.Bytes()
}

func TestChunksThatTheReceiverHasDoNotCross(t *testing.T) {
	for name, c := range copies() {
		t.Run(name, func(t *testing.T) {
			from, to, known, _ := tables(t)
			shell(t, from, c.script)
			known, stats := ship(t, from, to, known, nil)
			requireSameTree(t, from, to)
			require.InDelta(t, c.cross, stats.Bytes, blockSize/2)
			_, stats = ship(t, from, to, known, nil)
			require.Less(t, stats.Bytes, int64(blockSize/2))
		})
	}
}

func TestCopiesAreReappliedFromAnyFrame(t *testing.T) {
	for name, c := range copies() {
		t.Run(name, func(t *testing.T) {
			from, to, known, first := tables(t)
			shell(t, from, c.script)
			var second bytes.Buffer
			_, _, err := Pack(t.Context(), &second, from, known, nil)
			require.NoError(t, err)
			want := withoutDirTimes(describe(t, from))
			for _, cut := range frameEnds(t, second.Bytes()) {
				require.NoError(t, Reapply(t.Context(), bytes.NewReader(first), to))
				err := Reapply(t.Context(), bytes.NewReader(second.Bytes()[:cut]), to)
				require.Equal(t, cut == second.Len(), err == nil, err)
				require.NoError(t, Reapply(t.Context(), bytes.NewReader(second.Bytes()), to))
				require.Equal(t, want, withoutDirTimes(describe(t, to)))
			}
		})
	}
}

func TestWithoutCopiesChunksCrossAgain(t *testing.T) {
	from, to, known, _ := tables(t)
	shell(t, from, "cp table z")
	var snapshot bytes.Buffer
	_, stats, err := Hints{NoCopies: true}.Pack(t.Context(), &snapshot, from, known)
	require.NoError(t, err)
	require.Zero(t, stats.Reused)
	require.NoError(t, Apply(t.Context(), &snapshot, to))
	requireSameTree(t, from, to)
}

func TestACopyReadsNothingButFilesOfTheUpper(t *testing.T) {
	outside, upper := t.TempDir(), t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(outside, "secret"), unique(blockSize), 0o600))
	shell(t, upper, "ln -s "+outside+" out; ln -s "+outside+"/secret link; mkfifo fifo; echo 123456789 >short; truncate -s 1M long")
	for _, c := range []struct {
		length, at uint64
		from, want string
	}{
		{10, 0, "../secret", "would land outside"},
		{10, 0, "out/secret", "out is a symbolic link"},
		{10, 0, "link", "no such chunk"},
		{10, 0, "fifo", "no such chunk"},
		{10, 1, "short", "no such chunk"},
		{10, 1<<64 - 1, "short", "no such chunk"},
		{chunkSize + 1, 0, "long", "no such chunk"},
		{1<<64 - 1, 0, "long", "beyond the end"},
		{10, 0, "", "a copy of nothing"},
	} {
		where := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(make([]byte, 8), c.length), c.at)
		file := entryFrame(entry{path: "x", mode: 0o100644, size: 1 << 20})
		snapshot := snapshotOf(t, make([]byte, 32), file, rawFrame(frameCopy, string(where)+c.from))
		require.ErrorContains(t, Apply(t.Context(), bytes.NewReader(snapshot), upper), c.want, "%+v", c)
	}
}
