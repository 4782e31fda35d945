package shim

import (
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckNames(t *testing.T) {
	require.NoError(t, CheckNames("web-0.a", "0F1E"))
	for _, name := range []string{"", ".", "..", "a/b", "a b", Sandbox, strings.Repeat("a", 254)} {
		require.Error(t, CheckNames("good", name), name)
	}
}

func TestALaterContainerTakesTheName(t *testing.T) {
	s := Store(t.TempDir())
	for _, id := range []string{"first", "second"} {
		require.NoError(t, s.SaveContainer(Container{ID: id, Pod: "pod", Name: "app"}))
	}
	_, known := s.ContainerByID("first")
	require.False(t, known)
	c, known := s.ContainerByID("second")
	require.True(t, known)

	require.NoError(t, os.WriteFile(s.Path("pods", "pod", "emptied.json"), nil, 0o600))
	all, err := s.Containers("pod")
	require.NoError(t, err)
	require.Equal(t, map[string]Container{"app": c}, all)
	require.Error(t, s.SaveContainer(Container{ID: "third", Pod: "..", Name: "app"}))
}

func TestRedirect(t *testing.T) {
	const kubelet = "/var/lib/kubelet/pods/pod"
	s, c := Store("/store"), Copy{
		Key: "move.m", Move: "m",
		Volumes: []Volume{{Name: "disk", Kind: Disk, Plugin: "empty-dir", Dir: "/received", Received: true}, {Name: "memory", Kind: Memory}, {Name: "config", Kind: Projected}},
		Members: []Member{{Name: "app", Mounts: []Mount{{"disk", "/disk", ""}, {"memory", "/part", "a"}, {"memory", "/memory", ""}, {"config", "/config", "a"}}}},
	}
	binds := map[string]string{
		"/etc/hosts": kubelet + "/etc-hosts", "/disk": kubelet + "/volumes/kubernetes.io~empty-dir/disk", "/part": "/1", "/memory": "/2", "/config": "/3",
	}
	want := maps.Clone(binds)
	want["/disk"] = "/received"
	require.Equal(t, want, s.Redirect(c, Container{Pod: "pod", Name: "ephemeral", Binds: binds}))
	want["/part"] = "/store/copies/move.m/containers/app/subpaths/1"
	require.Equal(t, want, s.Redirect(c, Container{Pod: "pod", Name: "app", Binds: binds}))
}

// FuzzRecords checks that no content of a copy's record makes its pod pass for one without a copy.
func FuzzRecords(f *testing.F) {
	s := Store(f.TempDir())
	require.NoError(f, s.Bind(Copy{Key: "move.m"}, "pod"))
	f.Add([]byte(`{"key":"move.m","phase":"arriving","members":[{"name":"app","mounts":[{"destination":"/a"}]}]}`))
	f.Add([]byte(`{"id":"x","name":"app","binds":{"/a":"/b"}}`))
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, data []byte) {
		require.NoError(t, os.WriteFile(s.Path("copies", "move.m", "copy.json"), data, 0o600))
		require.NoError(t, os.WriteFile(s.Path("pods", "pod", "app.json"), data, 0o600))
		c, err := s.CopyOf("pod")
		require.True(t, err != nil || c.Phase != "")
		container, _ := s.Container("pod", "app")
		require.Len(t, s.Redirect(c, container), len(container.Binds))
	})
}
