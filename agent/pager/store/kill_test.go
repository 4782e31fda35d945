package store

import (
	"bufio"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestKilledWhileItSeals sends SIGKILL to a process during its first seal and during a later one. The store must be either
// valid or missing.
func TestKilledWhileItSeals(t *testing.T) {
	every := 1
	if testing.Short() {
		every = 5 // still covers each of the four kinds of round
	}
	for round := 0; round < 16; round += every {
		dir := filepath.Join(t.TempDir(), "store")
		cmd := exec.Command("/proc/self/exe")
		cmd.Env = append(os.Environ(), sealing+"="+dir)
		cmd.Stderr = os.Stderr
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		lines := bufio.NewScanner(out)
		for range 1 + round%4 {
			require.True(t, lines.Scan())
		}
		if round%4 == 0 { // kill once a file of the first seal exists
			name := []string{goneFile, presentFile, tableFile + newSuffix, tableFile}[round/4]
			for !exists(dir, name) && !exists(dir, tableFile) {
				runtime.Gosched()
			}
		}
		require.NoError(t, cmd.Process.Kill())
		require.Error(t, cmd.Wait())

		o, err := Open(dir)
		if round%4 > 0 {
			require.NoError(t, err, "it was sealed before")
		}
		if errors.Is(err, fs.ErrNotExist) {
			require.NoError(t, Remove(dir))
			continue
		}
		require.NoError(t, err)
		require.Equal(t, much+51, o.Entries())
		require.Equal(t, 50, o.Absent())
		require.Equal(t, much, o.View(db).Left())
		require.NoError(t, o.Close())
		require.NoError(t, Remove(dir))
		require.NoDirExists(t, dir)
	}
}

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}
