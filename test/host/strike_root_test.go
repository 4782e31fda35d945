//go:build root

package host

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/drill"
)

// signal sends a signal to agents. Those that it stops go on when the test ends.
func (m *mesh) signal(t *testing.T, signal unix.Signal, sites ...string) {
	t.Helper()
	for _, site := range sites {
		require.NoError(t, m.SignalAgent(context.Background(), site, signal))
		if signal == unix.SIGSTOP {
			t.Cleanup(func() { _ = m.SignalAgent(context.Background(), site, unix.SIGCONT) })
		}
	}
}

// meet has an agent stop at a point of a move (agent/migrate/points.go) or of a checkpoint, once, and calls do there; when that returns the
// agent goes on. met ends the waiting, and says whether the agent came by.
func (m *mesh) meet(t *testing.T, site, point string, do func()) (met func() bool) {
	t.Helper()
	armed := filepath.Join(m.DrillDir(site), point)
	require.NoError(t, os.WriteFile(armed, nil, 0o600))
	ctx, cancel := context.WithCancel(context.Background())
	came := make(chan bool, 1)
	go func() {
		there := false
		defer func() { came <- there }()
		defer os.Remove(armed + drill.Suffix)
		defer os.Remove(armed)
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for !there {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				_, err := os.Stat(armed + drill.Suffix)
				there = err == nil
			}
		}
		do()
	}()
	met = sync.OnceValue(func() bool { cancel(); return <-came })
	t.Cleanup(func() { met() })
	return met
}

// wrapCRIU lets a site's CRIU run a line of shell before it does anything. The real one is /run/criu-real there.
func (m *mesh) wrapCRIU(t *testing.T, site, line string) {
	t.Helper()
	m.inSite(t, site, `PATH=/usr/libexec/drover:$PATH
cp "$(command -v criu)" /run/criu-real
printf '%s\n' '#!/bin/sh' '`+line+`' 'exec /run/criu-real "$@"' > /run/criu-wrapper
chmod +x /run/criu-wrapper
mount --bind /run/criu-wrapper "$(command -v criu)"`)
	t.Cleanup(func() { m.unwrapCRIU(t, site) })
}

func (m *mesh) unwrapCRIU(t *testing.T, site string) {
	t.Helper()
	// The list of mounts that umount(8) reads may lack one while others come and go: it is over when a program is there again.
	m.inSite(t, site, `criu=$(PATH=/usr/libexec/drover:$PATH; command -v criu)
for _ in $(seq 1000); do [ "$(head -c 2 "$criu")" = '#!' ] || break; umount --lazy "$criu" 2>/dev/null; done
rm -f /run/criu-real /run/criu-wrapper`)
}

// breakRestore removes an image of a pod that is moving to a site. It returns the ID of the move.
func (m *mesh) breakRestore(t *testing.T, site, pod string) (id string) {
	moves, err := m.clients[site].ListMigrations(t.Context())
	require.NoError(t, err)
	for _, move := range moves {
		if move.Pod == pod && move.Phase.Open() {
			id = move.ID
		}
	}
	image := "/run/drover/moves/" + id + "/images/*/files.img"
	require.True(t, waitFor(func() bool { return m.inSite(t, site, "test ! -s "+image+" || rm -v "+image) != "" }))
	return id
}

// expect is meet for a caller that waits until do has returned.
func (m *mesh) expect(t *testing.T, site, point string, do func()) (await func()) {
	t.Helper()
	ctx, came := context.WithTimeout(t.Context(), patience)
	met := m.meet(t, site, point, func() { came(); do() })
	return func() {
		t.Helper()
		<-ctx.Done()
		require.True(t, met(), "%s has not reached %s", site, point)
	}
}
