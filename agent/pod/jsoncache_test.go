package pod

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/sys/detached"
	"github.com/drover-mesh/drover/durable"
)

func TestFilesAreParsedOnceUntilTheyAreReplaced(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	write := func(text string) { require.NoError(t, durable.WriteFile(path, []byte(text), 0o600)) }
	var x jsonCache[*int]
	write("1")
	first, err := x.read(path)
	require.NoError(t, err)
	again, err := x.read(path)
	require.NoError(t, err)
	require.Same(t, first, again)

	info, err := os.Stat(path)
	require.NoError(t, err)
	write("2")
	require.NoError(t, os.Chtimes(path, info.ModTime(), info.ModTime()))
	other, err := x.read(path)
	require.NoError(t, err)
	require.Equal(t, 2, *other, "of the same size and time as the one before")

	require.NoError(t, os.Remove(path))
	_, err = x.read(path)
	require.ErrorIs(t, err, os.ErrNotExist)
	require.Empty(t, x.files)
}

// The agent polls an idle pod every second.
func BenchmarkStatus(b *testing.B) {
	r := &Runtime{config: Config{StateDir: b.TempDir(), RunDir: b.TempDir()}}
	m, err := ParseManifest([]byte(`{apiVersion: v1, kind: Pod, metadata: {name: idle}, spec: {containers: [{name: main, image: busybox}]}}`))
	require.NoError(b, err)
	s := Spec{UID: "idle", Name: "idle", Manifest: m, Containers: []Container{{Name: "main"}}}
	p := r.container(s.UID, "main")
	for _, dir := range []string{p.bundle, p.run, p.runc} {
		require.NoError(b, os.MkdirAll(dir, 0o700))
	}
	require.NoError(b, r.writeSpec(s))
	start, _, err := detached.StartTime(os.Getpid())
	require.NoError(b, err)
	require.NoError(b, writeJSON(p.runcState(), map[string]any{
		"init_process_pid": os.Getpid(), "init_process_start": start,
		"config": strings.Split(strings.Repeat("syscall ", 4000), " "), // as large as with the default seccomp profile
	}))
	for b.Loop() {
		status, err := r.Status(s.UID)
		require.NoError(b, err)
		require.Equal(b, Running, status.Phase)
	}
}
