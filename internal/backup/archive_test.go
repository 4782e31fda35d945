package backup

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

const fixtures = "../../test/upgrade/testdata/backup/"

func newKey(t testing.TB) *age.HybridIdentity {
	t.Helper()
	key, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	return key
}

func TestABackupOpensOnlyWholeAndWithItsKey(t *testing.T) {
	a, key, path := archiveOf(t, prod(t)), newKey(t), filepath.Join(t.TempDir(), "prod.age")
	require.NoError(t, a.Save(path, key.Recipient()))
	got, err := Load(path, key)
	require.NoError(t, err)
	require.Equal(t, a.View.Pods(), got.View.Pods())
	require.Equal(t, a.Identity, got.Identity)
	require.Equal(t, a.Config, got.Config)

	_, err = Load(path, newKey(t))
	require.ErrorContains(t, err, "another passphrase or key")
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, data[:len(data)-1], 0o600))
	_, err = Load(path, key)
	require.ErrorContains(t, err, "is damaged")

	a.Identity["../agent.yaml"] = []byte("x")
	require.NoError(t, a.Save(path, key.Recipient()))
	_, err = Load(path, key)
	require.ErrorContains(t, err, "not the name of an identity file")
}

func TestNoBackupIsMadeThatCouldNotBeRestored(t *testing.T) {
	_, err := take(t, server(t, &fakeMesh{}))
	require.ErrorContains(t, err, "needs feature level 6")
	_, err = take(t, server(t, &fakeMesh{view: prod(t, rotate(state.KeySecrets, digest("4"))...)}))
	require.ErrorContains(t, err, "lacks the current secrets key")
	s := server(t, &fakeMesh{view: prod(t)})
	require.NoError(t, os.Remove(filepath.Join(s.Config.Identity, "ca.key")))
	_, err = take(t, s)
	require.ErrorContains(t, err, "not a server with the CA key")
}

func TestBothKindsOfKeysWorkButDoNotMix(t *testing.T) {
	classic, err := age.GenerateX25519Identity() //nolint:staticcheck // users have such keys
	require.NoError(t, err)
	hybrid, path := newKey(t), filepath.Join(t.TempDir(), "prod.age")
	for public, key := range map[string]age.Identity{classic.Recipient().String(): classic, hybrid.Recipient().String(): hybrid} {
		_, err := configs.Parse("agent.yaml", []byte("node: ams\naddress: 192.0.2.1:7400\nservers: [ams]\nbackup: {dir: /b, recipients: ["+public+"]}"))
		require.NoError(t, err)
		to, err := Recipients("", []string{public})
		require.NoError(t, err)
		require.NoError(t, archiveOf(t, prod(t)).Save(path, to...))
		_, err = Load(path, key)
		require.NoError(t, err)
	}
	_, err = Recipients("", []string{classic.Recipient().String(), hybrid.Recipient().String()})
	require.ErrorContains(t, err, "only one of recipients 1 and 2 is post-quantum")
}

func TestBadKeysAreRefusedWithoutBeingShown(t *testing.T) {
	_, err := Recipients("", []string{newKey(t).String()})
	require.EqualError(t, err, "recipient 1 is not a public key from age-keygen")
	_, err = Recipients("", nil)
	require.ErrorContains(t, err, "always encrypted")
	path := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(path, []byte("short\n"), 0o600))
	_, err = Recipients(path, nil)
	require.ErrorContains(t, err, "fewer than 12")
	_, err = Identities("", path)
	require.EqualError(t, err, path+" is not a key file from age-keygen")
}

func TestStoredFormatsStillOpen(t *testing.T) {
	keys, err := Identities(fixtures+"passphrase", "")
	require.NoError(t, err)
	a, err := Load(fixtures+"backup.age", keys...)
	require.NoError(t, err)
	require.True(t, a.View.Owns("fra", "u-db", 1))
	require.Equal(t, "ams", a.Config.Node)

	s := server(t, &fakeMesh{})
	s.Config.StateDir = fixtures
	v, generation := s.newest()
	require.True(t, v.Owns("fra", "u-db", 1))
	require.EqualValues(t, 1, generation)
}

func FuzzParseArchive(f *testing.F) {
	keys, err := Identities(fixtures+"passphrase", "")
	require.NoError(f, err)
	sealed, err := os.ReadFile(fixtures + "backup.age")
	require.NoError(f, err)
	r, err := age.Decrypt(bytes.NewReader(sealed), keys...)
	require.NoError(f, err)
	plain, err := io.ReadAll(r)
	require.NoError(f, err)
	f.Add(plain)
	f.Fuzz(func(t *testing.T, data []byte) {
		if a, err := parseArchive(data); err == nil {
			for name := range a.Identity {
				require.True(t, filepath.IsLocal(name), name)
			}
		}
	})
}

// Whatever a node reports, the state that is built from it can be stored and reviewed.
func FuzzParseLastState(f *testing.F) {
	seed, err := os.ReadFile(fixtures + LastStateFile)
	require.NoError(f, err)
	f.Add(seed)
	backup := prod(f, state.SetTrust{Strict: true})
	f.Fuzz(func(t *testing.T, data []byte) {
		if v, _, err := parseLastState(data); err == nil {
			rebuilt := state.Rebuild{Backup: backup, Newest: v, Reported: []state.View{v}, Lost: []string{"nyc"}}.View()
			require.True(t, rebuilt.Strict())
			_, err := changes(backup, rebuilt)
			require.NoError(t, err)
		}
	})
}
