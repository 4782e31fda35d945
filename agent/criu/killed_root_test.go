//go:build root

package criu

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/detached"
)

// killDump kills the CRIU of a dump, as the OOM killer might.
func killDump(t *testing.T, o DumpOptions) error {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(o.Work, dumpMarker))
	require.NoError(t, err)
	var m marker
	require.NoError(t, json.Unmarshal(data, &m))
	start, ok, _ := detached.StartTime(m.Pid)
	require.True(t, ok)
	require.Equal(t, m.Start, start)
	if err := unix.Kill(m.Pid, unix.SIGKILL); err != nil {
		return err
	}
	return detached.WaitStarted(limited(t), m.Pid, m.Start)
}

// A killed CRIU releases its tasks, and has already thawed their cgroup. The pod must still be frozen when Run returns:
// it may be thawed only after the move is aborted.
func TestPodStaysFrozenWhenCRIUIsKilled(t *testing.T) {
	ways(t, func(t *testing.T, s, _ *site) {
		c := s.start(t)
		for _, stage := range []string{"pre-dump", "network-lock", "post-dump"} {
			t.Run(stage, func(t *testing.T) {
				o := s.dump(t)
				d, err := StartDump(limited(t), o)
				require.NoError(t, err)
				require.NoError(t, s.freezer().Freeze(limited(t)))
				killed := false
				kill := func(at string) func() error {
					return func() error {
						if at != stage {
							return nil
						}
						killed = true
						return killDump(t, o)
					}
				}
				require.NoError(t, kill("pre-dump")())
				require.Error(t, d.Run(limited(t), kill("network-lock"), kill("post-dump")))
				require.True(t, killed)
				frozen, err := o.Freezer.Frozen()
				require.NoError(t, err)
				require.True(t, frozen)
				c.silent(t)
				require.NoError(t, AwaitDump(limited(t), o.Work), "of the next agent")
				require.NoError(t, s.freezer().thaw())
				c.ask(t)
			})
		}
		s.images(t)
	})
}

// Once the dump is complete CRIU detaches, after serving the pages of a lazy dump. It no longer runs code in the pod.
func TestPodIsWholeWhenCRIUIsKilledAsItLetsGo(t *testing.T) {
	s, _ := newSites(t)
	s.lazy = true
	c := s.start(t)
	for range 5 {
		o := s.dump(t)
		d, err := StartDump(limited(t), o)
		require.NoError(t, err)
		require.NoError(t, s.freezer().Freeze(limited(t)))
		for at := ""; at != "post-dump"; {
			require.NoError(t, d.criu.reply(true))
			at, _, err = d.criu.receive()
			require.NoError(t, err)
		}
		require.NoError(t, s.freezer().Freeze(limited(t)))
		require.NoError(t, d.criu.reply(true))
		require.NoError(t, d.criu.cmd.Process.Kill())
		require.NoError(t, ignoreExit(d.criu.close()))
		require.NoError(t, AwaitDump(limited(t), o.Work))
		require.NoError(t, s.freezer().thaw())
		c.ask(t)
	}
	s.images(t)
}
