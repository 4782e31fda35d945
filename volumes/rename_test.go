package volumes

import (
	"bytes"
	"crypto/rand"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// renames are what programs do to the files that furnish makes. None writes more than a few bytes.
func renames() map[string]string {
	return map[string]string{
		"a log is rotated":              "mv log log.0; echo new >log",
		"logs are rotated":              "mv log.2 log.3; mv log.1 log.2; mv log log.1; echo new >log",
		"the oldest log goes":           "echo last >>log; mv log.1 log.2; mv log log.1; echo new >log",
		"a file replaces another":       "mv log.1 log",
		"two files change places":       "mv log x; mv log.1 log; mv x log.1",
		"three go round":                "mv log x; mv log.1 log; mv log.2 log.1; mv x log.2",
		"into a new directory":          "mkdir -p new/er; mv log new/er",
		"a directory":                   "mv tmp part.2",
		"a directory replaces another":  "rm -r part; mv tmp part",
		"two directories change places": "mv tmp x; mv part tmp; mv x part",
		"a directory becomes its own":   "mv tmp x; mkdir tmp; mv x tmp/sub",
		"a file replaces its directory": "mv tmp/data x; rm -r tmp; mv x tmp",
		"a directory replaces its file": "mv log x; mkdir log; mv x log/log",
		"a directory replaces a link":   "rm link; mv tmp link",
		"a file gets another name also": "mv log.1 log; ln log a",
		"a directory of hard links":     "mv linked log.3",
		"one of two names replaces":     "mv linked/b log",
	}
}

const furnitureSize = 8 * blockSize

func furnish(t *testing.T, dir string) {
	t.Helper()
	shell(t, dir, "mkdir -p tmp/sub part linked; ln -s part link")
	for _, name := range []string{"log", "log.1", "log.2", "tmp/data", "tmp/sub/data", "part/data", "linked/a"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), unique(furnitureSize), 0o644))
	}
	shell(t, dir, "ln linked/a linked/b")
}

func unique(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.Read(b) // it never fails
	return b
}

func shell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func TestOfWhatWasRenamedOnlyTheNameCrosses(t *testing.T) {
	for name, script := range renames() {
		t.Run(name, func(t *testing.T) {
			from, to := t.TempDir(), t.TempDir()
			furnish(t, from)
			known, _ := ship(t, from, to, Manifest{}, nil)
			shell(t, from, script)
			for range 2 {
				var stats Stats
				known, stats = ship(t, from, to, known, nil)
				requireSameTree(t, from, to)
				require.Less(t, stats.Bytes, int64(blockSize))
			}
		})
	}
}

func TestWithoutRenamesContentCrossesAgain(t *testing.T) {
	for name, script := range renames() {
		t.Run(name, func(t *testing.T) {
			from, to := t.TempDir(), t.TempDir()
			furnish(t, from)
			known, _ := ship(t, from, to, Manifest{}, nil)
			shell(t, from, script)
			var snapshot bytes.Buffer
			_, _, err := Hints{NoRenames: true}.Pack(t.Context(), &snapshot, from, known)
			require.NoError(t, err)
			frames, err := newFrameReader(bytes.NewReader(snapshot.Bytes()))
			for ; err == nil && frames.kind != frameEnd; err = frames.next() {
				require.NotContains(t, []byte{frameMoved, frameOnce}, frames.kind)
			}
			require.NoError(t, err)
			require.NoError(t, Apply(t.Context(), &snapshot, to))
			requireSameTree(t, from, to)
		})
	}
}

func TestRenamesAreReappliedFromAnyFrame(t *testing.T) {
	for name, script := range renames() {
		t.Run(name, func(t *testing.T) {
			from, to := t.TempDir(), t.TempDir()
			furnish(t, from)
			var first, second bytes.Buffer
			known, _, err := Pack(t.Context(), &first, from, Manifest{}, nil)
			require.NoError(t, err)
			shell(t, from, script)
			_, _, err = Pack(t.Context(), &second, from, known, nil)
			require.NoError(t, err)
			want := withoutDirTimes(describe(t, from))
			for _, cut := range frameEnds(t, second.Bytes()) {
				require.NoError(t, Reapply(t.Context(), bytes.NewReader(first.Bytes()), to))
				err := Reapply(t.Context(), bytes.NewReader(second.Bytes()[:cut]), to)
				require.Equal(t, cut == second.Len(), err == nil, err)
				require.NoError(t, Reapply(t.Context(), bytes.NewReader(second.Bytes()), to))
				require.Equal(t, want, withoutDirTimes(describe(t, to)))
			}
		})
	}
}

func frameEnds(t *testing.T, snapshot []byte) (ends []int) {
	t.Helper()
	rest := bytes.NewReader(snapshot)
	frames, err := newFrameReader(rest)
	require.NoError(t, err)
	for rest.Len() > 0 {
		require.NoError(t, frames.next())
		ends = append(ends, len(snapshot)-rest.Len())
	}
	return ends
}

func TestALogThatIsRotatedDuringARoundIsNotSentAgain(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	furnish(t, from)
	awaitTick(t)
	w, err := OpenWatch(from)
	require.NoError(t, err)
	defer w.Close()
	known, _ := shipWatched(t, w, to, Manifest{}, Hints{})
	shell(t, from, "echo last >>log")
	rotate := sync.OnceFunc(func() { shell(t, from, "mv log log.1; echo new >log") })
	known, _ = shipWatched(t, w, to, known, Hints{Force: func(string) bool { rotate(); return false }}) // Force is called after the scan
	_, stats := shipWatched(t, w, to, known, Hints{Written: nothingWritten})
	requireSameTree(t, from, to)
	require.Less(t, stats.Bytes, int64(blockSize))
}

// When several files are replaced by new versions, ext4 gives the second one the old inode number of the first.
func TestANumberThatIsUsedAgainIsNoRename(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	furnish(t, from)
	awaitTick(t)
	known, _ := ship(t, from, to, Manifest{}, nil)
	shell(t, from, "cp log x; mv x log; cp log.1 x; mv x log.1")
	reuseNumber(t, known, "log", from, "log.1")
	_, stats := ship(t, from, to, known, nil)
	requireSameTree(t, from, to)
	require.Less(t, stats.Bytes, int64(blockSize))
}

func TestNumbersOfAnotherHostAreNoRenames(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	furnish(t, from)
	ship(t, from, to, Manifest{}, nil)
	known := describeThere(t, to)
	reuseNumber(t, known, "log", from, "log.1")
	_, stats := ship(t, from, to, known, nil)
	requireSameTree(t, from, to)
	require.Zero(t, stats.Shipped)
}

func TestWhatARenamedDirectoryHoldsIsNotRead(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	furnish(t, from)
	awaitTick(t)
	known, _ := ship(t, from, to, Manifest{}, nil)
	shell(t, from, "mv tmp part.2")
	_, stats := ship(t, from, to, known, nil)
	require.Zero(t, stats.Read)
}

func nothingWritten(uint64) ([][2]int64, int64) { return nil, math.MaxInt64 }
