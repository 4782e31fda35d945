package backup

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

func TestAnAlteredLastStateIsIgnored(t *testing.T) {
	s := server(t, &fakeMesh{view: prod(t)})
	require.NoError(t, s.save(noon, true))
	intact := func() uint64 { return SavedState(s.Config.StateDir).Index() }
	require.Equal(t, s.Mesh.View().Index(), intact())
	data, err := os.ReadFile(s.path())
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(s.path(), bytes.Replace(data, []byte("fra"), []byte("frc"), 1), 0o600))
	require.Zero(t, intact())
}

func TestTheLastStateOutlivesTheAgent(t *testing.T) {
	mesh := &fakeMesh{view: prod(t), leader: "ams"}
	s := server(t, mesh)
	saves := func(at time.Time, commands ...state.Command) bool {
		mesh.view = after(t, mesh.view, commands...)
		require.NoError(t, s.save(at, false))
		next := &Service{Config: s.Config, Mesh: &fakeMesh{}, Log: quiet}
		require.NoError(t, next.save(at, true), "an agent without state leaves the file alone")
		v, _ := next.newest()
		return v.Index() == mesh.view.Index()
	}
	require.True(t, saves(noon))
	require.True(t, saves(noon, createPod("own", "ams", "{}")))
	require.True(t, saves(noon, state.RevokeUser{User: "ann"}))
	require.False(t, saves(noon, createPod("a", "fra", "{}")))
	require.True(t, saves(noon.Add(saveEvery)))
	require.False(t, saves(noon, createPod("b", "fra", "{}")))
	mesh.leader = ""
	require.True(t, saves(noon))

	mesh.leader, mesh.view = "ams", after(t, mesh.view, createPod("c", "fra", "{}"))
	s.savedAt = time.Now()
	stopped, stop := context.WithCancel(t.Context())
	stop()
	s.Run(stopped)
	require.True(t, saves(noon))
}

func TestTheScheduleKeepsTheNewestBackups(t *testing.T) {
	mesh, key, dir := &fakeMesh{view: prod(t)}, newKey(t), t.TempDir()
	s := server(t, mesh)
	s.Config.Backup = configs.Backup{Dir: dir, Recipients: []string{key.Recipient().String()}, Every: configs.Duration(2 * time.Hour), Keep: 2}
	foreign := filepath.Join(dir, "ams-1-20200101T000000Z-00000000.age")
	require.NoError(t, os.WriteFile(foreign, nil, 0o600))
	hours := func() (all []int) {
		files, err := filepath.Glob(filepath.Join(dir, "ams-2026*"))
		require.NoError(t, err)
		for _, file := range files {
			a, err := Load(file, key)
			require.NoError(t, err)
			require.Equal(t, s.Config.Backup, a.Config.Backup)
			all = append(all, a.Created.Hour())
		}
		return all
	}
	for i := range time.Duration(6) {
		require.NoError(t, s.backUpIfDue(t.Context(), noon.Add(i*time.Hour)))
	}
	require.Equal(t, []int{14, 16}, hours())

	next, err := s.Identity().NewKey(state.KeySecrets)
	require.NoError(t, err)
	_, err = s.Identity().StoreKeys(s.Config.Identity, next)
	require.NoError(t, err)
	mesh.view = after(t, mesh.view, rotate(state.KeySecrets, next.ID())[:3]...) // it has not finished
	require.NoError(t, s.backUpIfDue(t.Context(), noon.Add(5*time.Hour)))
	mesh.err = errors.New("no quorum")
	require.ErrorIs(t, s.backUpIfDue(t.Context(), noon.Add(9*time.Hour)), mesh.err)
	require.Equal(t, []int{16, 17}, hours(), "a rotation makes one due, and a failure removes none")
	require.FileExists(t, foreign)
}
