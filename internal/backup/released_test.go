package backup

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/fixture"
)

func TestReleasedBackupAndLastStateOpen(t *testing.T) {
	fixture.Each(t, "mesh", func(t *testing.T, dir string) {
		passphrase := filepath.Join(dir, "user/passphrase")
		keys, err := Identities(passphrase, "")
		require.NoError(t, err)
		a, err := Load(filepath.Join(dir, "user/backup.age"), keys...)
		require.NoError(t, err)
		require.NotZero(t, a.Created)
		require.Equal(t, "ams", a.Config.Node)
		require.Equal(t, fixture.Read(t, dir, "ams/etc/drover/identity/ca.key"), a.Identity["ca.key"])
		last, _, err := parseLastState(fixture.Read(t, dir, "fra/var/lib/drover", LastStateFile))
		require.NoError(t, err)
		for _, v := range []state.View{a.View, last} {
			pod, _ := v.Pod("sleeper")
			require.Equal(t, "fra", pod.Node)
			require.True(t, v.Strict())
		}
	})
}
