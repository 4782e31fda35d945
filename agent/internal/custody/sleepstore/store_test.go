package sleepstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/fixture"
)

const uid = "u"

func storeIn(t *testing.T, dir string) Store {
	s := Store{Node: &node.Node{Name: "ams", StateDir: dir}}
	reboot(t, s)
	return s
}

func reboot(t *testing.T, s Store) {
	s.Node.RunDir = t.TempDir()
	require.NoError(t, os.Mkdir(s.Node.RunPath(node.SleepDir), 0o700))
}

func image(s Store) string { return filepath.Join(s.Images(uid), "core.img") }

func putToSleep(t *testing.T, s Store) (r Record) {
	require.NoError(t, errors.Join(s.Draft(uid), os.Mkdir(s.Images(uid), 0o700), os.WriteFile(image(s), []byte("memory"), 0o600), s.Seal(t.Context(), uid, &r)))
	require.Equal(t, Leftover, s.State(uid))
	require.NoError(t, s.Commit(uid, r))
	return r
}

func TestMemoryThatMayHaveRunDoesNotSurviveAReboot(t *testing.T) {
	s := storeIn(t, t.TempDir())
	require.Equal(t, Absent, s.State(uid))
	dropped := func() []string {
		uids, err := s.DropInterrupted()
		require.NoError(t, err)
		return uids
	}
	r := putToSleep(t, s)
	reboot(t, s)
	require.Empty(t, dropped())

	require.NoError(t, errors.Join(s.Verify(t.Context(), uid, r), os.MkdirAll(s.Node.MoveDir(node.WakeID(uid)), 0o700), s.BeginWake(uid)))
	require.Error(t, s.BeginWake(uid))
	require.True(t, s.Verified(uid))
	s.Doubt(uid)
	require.False(t, s.Verified(uid))
	require.Empty(t, dropped(), "without a reboot the restore shows whether it has run")
	require.NoError(t, errors.Join(s.UndoWake(uid), s.BeginWake(uid)))
	reboot(t, s)
	require.Equal(t, []string{uid}, dropped())
	require.Equal(t, Absent, s.State(uid))

	putToSleep(t, s)
	require.NoError(t, errors.Join(s.BeginWake(uid), s.Spend(uid), s.UndoWake(uid)))
	require.Equal(t, Leftover, s.State(uid))
}

func TestVerifyFindsDamageAndLinks(t *testing.T) {
	s := storeIn(t, t.TempDir())
	r := putToSleep(t, s)
	reboot(t, s)
	require.NoError(t, os.WriteFile(image(s), []byte("memorY"), 0o600))
	require.ErrorContains(t, s.Verify(t.Context(), uid, r), "is damaged")
	require.False(t, s.Verified(uid))

	require.NoError(t, errors.Join(os.WriteFile(image(s), []byte("memory"), 0o600), s.AddPackets(uid, route.Packets{make([]byte, 60)})))
	require.NoError(t, s.Verify(t.Context(), uid, r), "packets arrive while it sleeps")
	require.NoError(t, os.Symlink(image(s), filepath.Join(s.Data(uid), "link")))
	require.ErrorContains(t, s.Verify(t.Context(), uid, r), "not a regular file")
}

func TestANodeThatStoresNoSecretsStoresNoMemoryThatHasThem(t *testing.T) {
	with := func(source string) state.Pod {
		return state.Pod{Manifest: []byte(`{"spec":{"containers":[{"name":"main","envFrom":[{"` + source + `":{"name":"login"}}]}]}}`)}
	}
	s := storeIn(t, t.TempDir())
	assert.Empty(t, s.Forbids(with("secretRef")))
	s.NoSecrets = true
	assert.Empty(t, s.Forbids(with("configMapRef")))
	assert.Equal(t, "its memory may hold the Secret login, which offline.noSecrets keeps off the disk of ams", s.Forbids(with("secretRef")))
}

func TestFormatOfASleepingPod(t *testing.T) {
	fixture.Record(t, "sleep-record", func(dir string, r Record) error {
		s := storeIn(t, dir)
		return errors.Join(s.Draft(uid), s.Commit(uid, r))
	}, func(dir string) (Record, error) { return storeIn(t, dir).Record(uid) })
	fixture.Format(t, "sleep-digest", func(dir string) error {
		putToSleep(t, storeIn(t, dir))
		return nil
	}, func(t *testing.T, dir string) {
		s := storeIn(t, dir)
		r, err := s.Record(uid)
		require.NoError(t, errors.Join(err, s.Verify(t.Context(), uid, r)))
	})
}

func FuzzReadRecord(f *testing.F) {
	f.Add([]byte(`{"version":1,"facts":{"harms":[{"name":"sqlite","in":["data"]}]},"connections":[{"local":"10.88.0.2:1","remote":"[::1]:2"}]}`))
	f.Add([]byte(`{"version":2}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		path := filepath.Join(t.TempDir(), RecordFile)
		require.NoError(t, os.WriteFile(path, text, 0o600))
		if r, err := ReadRecord(path); err == nil {
			require.Equal(t, version, r.Version)
			_, harmed := r.Harm(nil, "")
			require.Equal(t, len(r.Facts.Harms) > 0, harmed)
		}
	})
}
