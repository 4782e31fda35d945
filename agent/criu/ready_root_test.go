//go:build root

package criu

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// there returns where a restore's images are kept until they "arrive".
func there(o RestoreOptions) string { return o.Images + "-there" }

// ahead pre-starts a restore whose images have not arrived, and returns a function that delivers them.
func (s *site) ahead(t *testing.T, from *site, images string) (o RestoreOptions, bring func()) {
	t.Helper()
	o = s.prepare(t, from, images)
	require.NoError(t, os.Rename(o.Images, there(o)))
	require.NoError(t, os.Mkdir(o.Images, 0o700))
	return o, func() {
		require.NoError(t, os.RemoveAll(filepath.Join(o.Images, FirstImage)))
		require.NoError(t, os.CopyFS(o.Images, os.DirFS(there(o))))
	}
}

// begin delivers the first image, which starts CRIU.
func begin(ctx context.Context, y *Ready) error {
	o := y.restore.options
	first, err := os.ReadFile(filepath.Join(there(o), FirstImage))
	if err == nil {
		err = os.WriteFile(filepath.Join(o.Images, FirstImage), first, 0o600)
	}
	if err != nil {
		return err
	}
	return y.Begin(ctx)
}

func TestRestoreIsReadiedBeforeItsImages(t *testing.T) {
	ways(t, func(t *testing.T, from, to *site) {
		c := from.start(t)
		o, bring := to.ahead(t, from, from.images(t))
		y, err := ReadyRestore(limited(t), o)
		require.NoError(t, err)
		left, err := os.ReadDir(o.Images)
		require.NoError(t, err)
		require.Empty(t, left, "nothing is in the way of the first image")
		require.NoFileExists(t, filepath.Join(o.Work, restoreLog), "CRIU has not been started")
		require.False(t, y.Waits())
		require.NoError(t, begin(limited(t), y))
		require.True(t, y.Waits())
		left, err = os.ReadDir(o.Images)
		require.NoError(t, err)
		require.Len(t, left, 1, "nothing is in the way of the others")
		bring()
		r, err := y.Start(limited(t), o.LeaveIPC)
		require.NoError(t, err)
		require.NoError(t, r.Restored(limited(t)))
		from.end(t)
		to.attract(t)
		require.NoError(t, r.Resume(limited(t)))
		c.ask(t)
		to.complete(t)
	})
}

// However a pre-started restore is abandoned, it exits and has restored nothing.
func TestReadiedRestoreThatIsNotNeededLeavesNothing(t *testing.T) {
	ways(t, func(t *testing.T, from, to *site) {
		c := from.start(t)
		images := from.images(t)
		stops := []string{"ready", "begun"}
		for blow := range blows {
			stop := stops[0]
			stops[0], stops[1] = stops[1], stops[0]
			t.Run("agent: "+blow+" when "+stop, func(t *testing.T) {
				o, bring := to.ahead(t, from, images)
				crash(t, orders{Stop: stop, Restore: o, Ready: true}, blow)
				bring()
				r, err := OpenRestore(o.Work)
				require.NoError(t, err)
				require.NoError(t, r.awaitMonitorExit(limited(t)), "by itself")
				require.Error(t, r.Restored(limited(t)))
				require.NoError(t, r.Cancel(limited(t)))
				to.end(t)
				to.clean(t)
			})
		}
		for name, interfere := range map[string]func(*testing.T, *Ready){
			"at once": func(*testing.T, *Ready) {},
			"after runc was killed": func(t *testing.T, y *Ready) {
				killMatching(t, "--tcp-established", "runc")
				require.Error(t, begin(limited(t), y))
			},
			"after CRIU was started": func(t *testing.T, y *Ready) { require.NoError(t, begin(limited(t), y)) },
			"after CRIU was killed": func(t *testing.T, y *Ready) {
				require.NoError(t, begin(limited(t), y))
				killMatching(t, "restore", "criu")
				eventually(t, "CRIU's end", func() bool { return !y.Waits() })
			},
			"after conmon was killed": func(t *testing.T, _ *Ready) { killMatching(t, "--cid", "conmon") },
		} {
			t.Run("cancelled "+name, func(t *testing.T) {
				o, bring := to.ahead(t, from, images)
				y, err := ReadyRestore(limited(t), o)
				require.NoError(t, err)
				interfere(t, y)
				bring()
				require.NoError(t, y.Cancel(limited(t)))
				require.NoError(t, y.Cancel(limited(t)), "a second time")
				require.NoFileExists(t, filepath.Join(o.Work, gateRestored), "nothing was restored")
				to.end(t)
				to.clean(t)
			})
		}
		t.Run("started after CRIU was killed", func(t *testing.T) {
			o, bring := to.ahead(t, from, images)
			y, err := ReadyRestore(limited(t), o)
			require.NoError(t, err)
			require.NoError(t, begin(limited(t), y))
			killMatching(t, "restore", "criu")
			eventually(t, "CRIU's end", func() bool { return !y.Waits() })
			bring()
			_, err = y.Start(limited(t), o.LeaveIPC)
			require.ErrorContains(t, err, "passing "+inventory+" to the restore")
			to.end(t)
			to.clean(t)
		})
		t.Run("the runtime refuses", func(t *testing.T) {
			o, _ := to.ahead(t, from, images)
			require.NoError(t, os.Remove(to.dir+"/bundle/config.json"))
			_, err := ReadyRestore(limited(t), o)
			require.ErrorContains(t, err, "config.json")
			to.end(t)
			to.clean(t)
		})
		require.NoError(t, from.freezer().thaw())
		from.unmute(t)
		c.ask(t)
	})
}
