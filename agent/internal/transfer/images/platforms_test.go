package images

import (
	"maps"
	"runtime"
	"slices"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes/oci"
)

const otherArch = "riscv64"

// newMixedFleet gives nyc another architecture.
func newMixedFleet(t *testing.T) *fleet {
	f := newFleet(t)
	for node, arch := range map[string]string{"ams": runtime.GOARCH, "fra": runtime.GOARCH, "nyc": otherArch} {
		f.mesh.Commit(t, state.RegisterNode{Node: state.Node{Name: node, Site: node, Arch: arch, Version: state.VersionWithLevel("test", state.LevelWorkloads)}})
	}
	return f
}

func (f *fleet) pushForBoth() {
	var index v1.ImageIndex = empty.Index
	for _, arch := range []string{otherArch, runtime.GOARCH} {
		platform := &v1.Platform{OS: "linux", Architecture: arch}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: f.registry.Push(f.T, "part:"+arch, arch, 1), Descriptor: v1.Descriptor{Platform: platform}})
	}
	ref, err := name.ParseReference(f.name)
	require.NoError(f, err)
	require.NoError(f, remote.WriteIndex(ref, index))
}

func (f *fleet) unfit(at *Fetcher, policy string) map[string]string {
	return at.Unfit(f.Context(), f.mesh.View(), nil, []Wanted{{f.name, policy}})
}

func TestArchitecturesWithoutTheImageAreUnfit(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*fleet)
		policy  string
		unfit   []string
	}{
		"unknown":                     {func(*fleet) {}, pullIfNotPresent, nil},
		"published for both":          {(*fleet).pushForBoth, pullIfNotPresent, nil},
		"published for one":           {func(f *fleet) { f.registry.Push(f.T, "app:1", otherArch, 1) }, pullIfNotPresent, []string{runtime.GOARCH}},
		"stored, without a registry":  {func(f *fleet) { f.store("fra"); f.registry.Close() }, pullIfNotPresent, []string{otherArch}},
		"stored, and published too":   {func(f *fleet) { f.publish("fra"); f.pushForBoth() }, pullIfNotPresent, nil},
		"stored, and never pulled":    {func(f *fleet) { f.publish("fra"); f.pushForBoth() }, pullNever, []string{otherArch}},
		"stored, but pulled each run": {func(f *fleet) { f.publish("fra"); f.registry.Push(f.T, "app:1", otherArch, 1) }, pullAlways, []string{runtime.GOARCH}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newMixedFleet(t)
			c.prepare(f)
			require.Equal(t, c.unfit, slices.Collect(maps.Keys(f.unfit(f.at("ams"), c.policy))))
		})
	}
}

func TestTheRegistryIsAskedOnceAndOnlyInAMixedMesh(t *testing.T) {
	plain := newFleet(t)
	plain.registry.Push(t, "app:1", otherArch, 1)
	require.Empty(t, plain.unfit(plain.at("ams"), pullAlways))
	require.Zero(t, plain.registry.Asked.Load())

	f := newMixedFleet(t)
	f.registry.Push(t, "app:1", otherArch, 1)
	ams := f.at("ams")
	first := f.unfit(ams, pullAlways)
	require.Contains(t, first[runtime.GOARCH], "app:1 was found only for "+otherArch)
	f.registry.Close()
	require.Equal(t, first, f.unfit(ams, pullAlways))
}

func TestEachArchitectureGetsItsOwnImageFromItsPeers(t *testing.T) {
	f := newMixedFleet(t)
	f.pushForBoth()
	nyc := f.at("nyc")
	foreign, err := nyc.Pull(t.Context(), "pulling", PullRequest{Name: parsedName(t, f.name), Platform: "linux/" + otherArch})
	require.NoError(t, err)
	require.NoError(t, nyc.Publish(t.Context(), "pulling", foreign))
	f.fails("ams", "nyc has it for linux/"+otherArch)

	own, err := f.at("fra").Ensure(t.Context(), f.name, pullIfNotPresent, nil)
	require.NoError(t, err)
	require.Equal(t, "linux/"+runtime.GOARCH, own.Platform)
	f.registry.Close()
	f.gets(own, pullIfNotPresent, "ams")
}

func parsedName(t *testing.T, text string) oci.Name {
	parsed, err := oci.ParseName(text)
	require.NoError(t, err)
	return parsed
}
