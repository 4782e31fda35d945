package transport

import (
	"bytes"
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

const storedKeyring = "../test/upgrade/testdata/secrets/keyring.json"

func foundedIdentity(t *testing.T) (*Identity, string) {
	dir := filepath.Join(t.TempDir(), "identity")
	require.NoError(t, Found(dir, "test", "ams"))
	id, err := LoadIdentity(dir)
	require.NoError(t, err)
	return id, dir
}

func TestAStoredKeyringOpens(t *testing.T) {
	_, dir := foundedIdentity(t)
	data, err := os.ReadFile(storedKeyring)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, keyringFile), data, 0o600))
	id, err := LoadIdentity(dir)
	require.NoError(t, err)
	require.Equal(t, bytes.Repeat([]byte("s"), 32), id.Keys(state.KeySecrets)[0].Secret)
	require.EqualValues(t, 4, id.Keys(state.KeyGossip)[1].Step)
}

func TestTheKeyringKeepsAnIdentityLoadable(t *testing.T) {
	id, dir := foundedIdentity(t)
	next, err := id.NewKey(state.KeyCA)
	require.NoError(t, err)
	_, err = id.StoreKeys(dir, next)
	require.ErrorContains(t, err, "would be dropped")
	_, err = id.StoreKeys(dir, SharedKey{Purpose: state.KeyGossip, Secret: []byte("short")})
	require.ErrorContains(t, err, "5 bytes")
	_, err = id.StoreKeys(dir, next, id.Keys(state.KeyCA)[0])
	require.NoError(t, err)

	require.NoError(t, replaceCertificate(filepath.Join(dir, caCertFile), next.Certificate)) // a crash before ca.key is written
	id, err = LoadIdentity(dir)
	require.NoError(t, err)
	id, err = id.StoreKeys(dir, next)
	require.NoError(t, err)
	require.Equal(t, []SharedKey{next}, id.Keys(state.KeyCA))
}

// A leader whose clock is ahead must not lock the mesh out until that date.
func TestANewCAIsValidSinceTheOldOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id, _ := foundedIdentity(t)
		time.Sleep(70 * 24 * time.Hour)
		next, err := id.NewKey(state.KeyCA)
		require.NoError(t, err)
		ca, err := x509.ParseCertificate(next.Certificate)
		require.NoError(t, err)
		require.Equal(t, id.ca.NotBefore, ca.NotBefore)
	})
}

func FuzzKeyring(f *testing.F) {
	data, err := os.ReadFile(storedKeyring)
	require.NoError(f, err)
	f.Add(data)
	f.Add([]byte(`[{"purpose":"ca","certificate":"MAA="}]`))
	f.Fuzz(func(t *testing.T, data []byte) {
		ring, _ := parseKeyring(data)
		for _, k := range (&Identity{keyring: ring}).stored(state.KeyGossip) {
			require.Len(t, k.Secret, gossipKeySize)
		}
	})
}
