package images

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// fleet is a registry and the nodes ams, fra and nyc.
type fleet struct {
	*testing.T
	registry    *agenttest.Registry
	name        string
	mesh        *agenttest.Instant
	stores      map[string]*volumes.Store
	down, plain []string
}

func newFleet(t *testing.T) *fleet {
	f := &fleet{T: t, registry: agenttest.NewRegistry(t), mesh: &agenttest.Instant{Machine: state.New()}, stores: map[string]*volumes.Store{}}
	f.name = f.registry.Host() + "/app:1"
	for _, n := range []string{"ams", "fra", "nyc"} {
		f.stores[n] = agenttest.NewLayerStore(t)
		f.mesh.Commit(t, state.RegisterNode{Node: state.Node{Name: n, Site: n, Version: state.VersionWithLevel("test", state.LevelWorkloads)}})
	}
	f.mesh.Commit(t, state.RaiseFeatureLevel{Level: state.LevelWorkloads})
	return f
}

func (f *fleet) at(node string) *Fetcher {
	others := slices.DeleteFunc([]string{"ams", "fra", "nyc"}, func(n string) bool { return n == node || slices.Contains(f.down, n) })
	return NewFetcher(node, f.stores[node], &agenttest.Peers{Names: others, Stores: f.stores}, &cluster.Proposer{State: f.mesh},
		func(n string) bool { return !slices.Contains(f.plain, n) }, nil, configs.Registries{Insecure: []string{f.registry.Host()}}, slog.New(slog.DiscardHandler))
}

// store gives a node a new build without telling the mesh, as an earlier release did.
func (f *fleet) store(node string) volumes.Image {
	f.registry.Push(f.T, "app:1", runtime.GOARCH, 1)
	return f.registry.Pull(f.T, f.stores[node], "app:1")
}

func (f *fleet) publish(node string) volumes.Image {
	image := f.store(node)
	require.NoError(f, f.at(node).Publish(f.Context(), "pulling", image))
	return image
}

func (f *fleet) gets(want volumes.Image, policy string, nodes ...string) {
	f.Helper()
	for _, node := range nodes {
		got, err := f.at(node).Ensure(f.Context(), f.name, policy, nil)
		require.NoError(f, err)
		require.Equal(f, want.Digest, got.Digest, node)
	}
}

func (f *fleet) fails(node, why string) {
	f.Helper()
	_, err := f.at(node).Ensure(f.Context(), f.name, pullNever, nil)
	require.ErrorContains(f, err, why)
}

func TestTheLastBuildWinsWhateverTheClocksSay(t *testing.T) {
	f := newFleet(t)
	old := f.publish("fra")
	old.Tagged = time.Now().AddDate(1, 0, 0)
	_, err := f.stores["fra"].Copy(t.Context(), old, nil, nil)
	require.NoError(t, err)
	newest := f.publish("ams")
	f.gets(newest, pullNever, "nyc", "ams")
	current, err := f.at("fra").Current(t.Context(), "tagging", old)
	require.NoError(t, err)
	require.Equal(t, newest.Digest, current.Digest)
}

func TestAnEarlierBuildNeverStandsIn(t *testing.T) {
	f := newFleet(t)
	f.publish("fra")
	newest := f.publish("ams")
	f.down = []string{"ams"}
	f.fails("fra", "its newest build was added on ams")
	f.fails("nyc", "fra has another build")
	f.registry.Push(t, "app:1", runtime.GOARCH, 1)
	f.gets(newest, pullIfNotPresent, "fra")
	f.gets(newest, pullNever, "nyc")
}

func TestTheFirstPodSettlesAName(t *testing.T) {
	f := newFleet(t)
	f.store("fra")
	newest := f.store("ams")
	f.gets(newest, pullNever, "fra")
	later := f.store("nyc")
	f.gets(newest, pullNever, "nyc")
	f.gets(later, pullAlways, "ams")
	f.gets(later, pullNever, "fra")
}

func TestAStartingPodDoesNotUndoALoad(t *testing.T) {
	f := newFleet(t)
	old, newest := f.publish("fra"), f.store("ams")
	f.gets(old, pullNever, "ams")
	require.NoError(t, f.at("ams").Publish(t.Context(), "loading", newest))
	f.gets(newest, pullNever, "fra")
}

func TestASearchForLayersRenamesNothing(t *testing.T) {
	f := newFleet(t)
	newest, wanted := f.publish("ams"), f.store("fra")
	f.down = []string{"fra"}
	require.NoError(t, f.at("ams").EnsureLayers(t.Context(), state.Pod{Containers: []state.Container{{Image: f.name, Layers: wanted.Layers}}}))
	f.gets(newest, pullNever, "ams")
}

func TestAPlainNodeDoesNotSayWhatANameMeans(t *testing.T) {
	f := newFleet(t)
	f.plain = []string{"fra", "nyc"}
	f.gets(f.publish("fra"), pullNever, "fra")
	f.fails("ams", "only from servers")
	named := f.publish("ams")
	require.ErrorContains(t, f.at("fra").Publish(t.Context(), "loading", f.store("fra")), "only a server can change")
	f.gets(named, pullNever, "fra")
	f.down = []string{"ams"}
	f.gets(named, pullNever, "nyc")
}

func TestANameIsForgottenWithItsLastImage(t *testing.T) {
	f := newFleet(t)
	f.publish("fra")
	f.publish("ams")
	remove := func(node string) {
		_, err := f.stores[node].Remove(f.name)
		require.NoError(t, err)
		f.at(node).Forget(t.Context(), f.name)
	}
	remove("ams")
	f.down = []string{"fra"}
	f.at("ams").Forget(t.Context(), f.name)
	f.down = nil
	f.fails("fra", "its newest build was added on ams")
	remove("fra")
	require.Empty(t, f.mesh.View().Builds(f.name))
}

// crowd adds 50 nearer nodes without images.
type crowd struct {
	Peers
	asked atomic.Int64
}

func (c *crowd) Nodes() (names []string) {
	for i := range 50 {
		names = append(names, fmt.Sprint("site-", i))
	}
	return append(names, c.Peers.Nodes()...)
}

func (c *crowd) Image(ctx context.Context, node, name string) (volumes.Image, error) {
	if c.asked.Add(1); !slices.Contains(c.Peers.Nodes(), node) {
		return volumes.Image{}, volumes.ErrNotFound
	}
	return c.Peers.Image(ctx, node, name)
}

func TestALargeMeshIsAskedOnlyIfTheNodeOfABuildIsGone(t *testing.T) {
	f := newFleet(t)
	want := f.publish("ams")
	queries := func(node string) int64 {
		fetcher := f.at(node)
		peers := &crowd{Peers: fetcher.Peers}
		fetcher.Peers = peers
		got, err := fetcher.Ensure(t.Context(), f.name, pullNever, nil)
		require.NoError(t, err)
		require.Equal(t, want.Digest, got.Digest)
		return peers.asked.Load()
	}
	require.EqualValues(t, nearPeers+1, queries("fra"))
	f.down = []string{"ams"}
	require.EqualValues(t, nearPeers+51, queries("nyc"))
}
