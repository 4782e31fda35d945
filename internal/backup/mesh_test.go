package backup

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

var (
	noon  = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	quiet = slog.New(slog.DiscardHandler)
)

func digest(digit string) state.Digest { return state.Digest("sha256:" + strings.Repeat(digit, 64)) }

// after returns v with the commands applied.
func after(t testing.TB, v state.View, commands ...state.Command) state.View {
	t.Helper()
	snapshot, err := snapshotOf(v)
	require.NoError(t, err)
	m := state.New()
	require.NoError(t, m.Restore(bytes.NewReader(snapshot)))
	for _, c := range commands {
		r := m.Apply(c)
		require.True(t, r.OK, "%s: %s", c.Kind(), r.Reason)
	}
	return m.View()
}

func register(name string, host byte) state.Command {
	return state.RegisterNode{Node: state.Node{
		Name: name, Site: name, Server: name == "ams", Enrols: name == "ams", Version: state.VersionWithLevel("1", state.LevelTrust),
		Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, host}), 7400),
	}}
}

func createPod(name, node, manifest string) state.Command {
	return state.CreatePod{Name: name, UID: "u-" + name, Node: node, Manifest: []byte(manifest), Created: noon, Containers: []state.Container{
		{Name: "main", Image: "redis", Config: []byte(`{}`), Layers: []state.Digest{digest("1")}},
	}}
}

func createUser(name string) state.Command {
	return state.CreateUser{User: state.User{ID: name, Name: name, Key: digest("2"), Role: state.RoleAdmin, Created: noon, Expires: noon.Add(time.Hour)}}
}

var moveToNYC = []state.Command{
	state.Reserve{Migration: "m-1", Pod: "db", Source: "fra", Target: "nyc", Epoch: 1},
	state.Activate{Migration: "m-1", Node: "nyc", Epoch: 2},
	state.Complete{Migration: "m-1", Node: "nyc"},
}

// prod has the server ams, the plain nodes fra and nyc, the pod db on fra, and the user ann.
func prod(t testing.TB, more ...state.Command) state.View {
	t.Helper()
	return after(t, after(t, state.View{},
		state.SetMesh{ID: "prod", PodCIDR: netip.MustParsePrefix("10.88.0.0/16")}, state.Reign{Server: "ams", Term: 2},
		register("ams", 1), register("fra", 2), register("nyc", 3), state.RaiseFeatureLevel{Level: state.LevelTrust},
		createPod("db", "fra", `{"spec":{"args":"a && b"}}`), createUser("ann"),
	), more...)
}

type fakeMesh struct {
	view       state.View
	leader     string
	generation uint64
	err        error
}

func (m *fakeMesh) View() state.View           { return m.view }
func (m *fakeMesh) Leader() string             { return m.leader }
func (m *fakeMesh) Generation() uint64         { return m.generation }
func (m *fakeMesh) Sync(context.Context) error { return m.err }

// server returns the service of ams.
func server(t testing.TB, mesh Mesh) *Service {
	t.Helper()
	dir := t.TempDir()
	c, err := configs.Parse("agent.yaml", fmt.Appendf(nil, "{node: ams, address: '192.0.2.1:7400', servers: [ams], stateDir: %q, identity: %q}",
		dir, filepath.Join(t.TempDir(), "identity")))
	require.NoError(t, err)
	require.NoError(t, transport.Found(c.Identity, "prod", "ams"))
	identity, err := transport.LoadIdentity(c.Identity)
	require.NoError(t, err)
	return &Service{Config: c, Mesh: mesh, Identity: func() *transport.Identity { return identity }, Log: quiet}
}

func take(t testing.TB, s *Service) (*Archive, error) {
	t.Helper()
	last, err := s.GetLastState(t.Context(), nil)
	require.NoError(t, err)
	return Take(s.Config, last, noon)
}

func archiveOf(t testing.TB, v state.View) *Archive {
	t.Helper()
	a, err := take(t, server(t, &fakeMesh{view: v}))
	require.NoError(t, err)
	return a
}

// rotate returns the commands of a key's first rotation.
func rotate(p state.KeyPurpose, to state.Digest) []state.Command {
	return []state.Command{
		state.RotateKey{Purpose: p}, state.AdvanceRotation{Purpose: p, Old: digest("3"), New: to},
		state.AdvanceRotation{Purpose: p, Step: 1}, state.AdvanceRotation{Purpose: p, Step: 2}, state.AdvanceRotation{Purpose: p, Step: 3},
	}
}
