//go:build root

package pod

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAStopOfThePodIsNotAContainersOwnExit(t *testing.T) {
	r, s := newRuntime(t, "exec sleep 1000")
	start(t, r, s)
	name := s.Containers[0].Name
	own := func(ended error) bool {
		require.NoError(t, ended)
		status, err := r.Status(s.UID)
		require.NoError(t, err)
		defer func() { require.NoError(t, r.Start(t.Context(), s.UID, name)) }()
		return r.ExitedOnItsOwn(s.UID, status.Containers[0])
	}
	require.False(t, own(r.Stop(t.Context(), s.UID, 0)))
	require.False(t, own(r.Kill(t.Context(), s.UID)))
	require.True(t, own(r.StopContainer(t.Context(), s.UID, name, 0)))
}

func TestAShutdownIsNoticed(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	require.False(t, HostShutsDown(t.Context()))
	for state, want := range map[string]bool{"degraded": false, "stopping": true} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, "systemctl"), []byte("#!/bin/sh\necho "+state+"; exit 1"), 0o700))
		require.Equal(t, want, HostShutsDown(t.Context()))
	}
}
