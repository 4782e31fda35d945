package host

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/kube/install"
)

const (
	configV2 = `version = 2
# The operator's comment.
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
  runtime_type = "io.containerd.runc.v2"
  base_runtime_spec = "/etc/containerd/base.json"
  [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
    SystemdCgroup = true
[plugins."io.containerd.grpc.v1.cri".cni]
  bin_dir = "/usr/lib/cni"
`
	configV3 = `version = 3
[plugins.'io.containerd.cri.v1.runtime'.containerd]
  default_runtime_name = 'gpu'
  runtimes.gpu = {runtime_type = 'io.containerd.runc.v2', options = {SystemdCgroup = true}}
[plugins.'io.containerd.cri.v1.runtime'.cni]
  bin_dirs = ['/usr/lib/cni']
`
)

// testContainerd is a containerd that has only a configuration file, and counts its restarts.
type testContainerd struct {
	*Containerd
	t   *testing.T
	dir string
}

func newContainerd(t *testing.T, distribution, config string) testContainerd {
	dir, restarts := t.TempDir(), filepath.Join(t.TempDir(), "restarts")
	file := filepath.Join(dir, "config.toml")
	require.NoError(t, os.WriteFile(file, []byte(config), 0o640))
	c, err := FindContainerd(install.Containerd{
		Distribution: distribution, Config: file, RestartCommand: []string{"/bin/sh", "-c", `echo >>"$0"`, restarts},
	}, install.Cluster{}, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	c.binary = ""
	return testContainerd{c, t, dir}
}

func (c testContainerd) restarts() int {
	text, _ := os.ReadFile(c.restart[3])
	return len(text)
}

// files returns the content of each file in a directory.
func files(t *testing.T, dir string) map[string]string {
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	found := map[string]string{}
	for _, e := range entries {
		text, err := os.ReadFile(filepath.Join(dir, e.Name()))
		require.NoError(t, err)
		found[e.Name()] = string(text)
	}
	return found
}

func atOnce(change func() error) error { return change() }

func TestOnlyARestartWaitsForItsTurn(t *testing.T) {
	d, late := newContainerd(t, "containerd", configV3), errors.New("it is another node's turn")
	never := func(func() error) error { return late }
	require.ErrorIs(t, d.AddHandler(t.Context(), never), late)
	require.Equal(t, map[string]string{"config.toml": configV3}, files(t, d.dir))
	require.NoError(t, d.AddHandler(t.Context(), atOnce))
	require.NoError(t, d.AddHandler(t.Context(), never))
}

func TestHandlerIsAddedOnceAndRemovedExactly(t *testing.T) {
	for name, c := range map[string]struct {
		config  string
		systemd bool
	}{
		"version 2":         {configV2, true},
		"version 3":         {configV3, true},
		"CRLF":              {strings.ReplaceAll(configV2, "\n", "\r\n"), true},
		"no final newline":  {strings.TrimSpace(configV2), true},
		"only a version":    {"version = 3", false},
		"only comments":     {"# disabled_plugins = []\n", false},
		"empty":             {"", false},
		"CNI in one line":   {"version = 2\n[plugins.\"io.containerd.grpc.v1.cri\"]\ncni = {bin_dir = \"/opt\"}\n", false},
		"ends with comment": {configV3 + "# the end", true},
	} {
		t.Run(name, func(t *testing.T) {
			d := newContainerd(t, "containerd", c.config)
			require.Error(t, d.CheckHandler(t.Context()))
			for range 2 {
				require.NoError(t, d.AddHandler(t.Context(), atOnce))
				require.Equal(t, 1, d.restarts())
			}
			require.NoError(t, d.CheckHandler(t.Context()))
			require.Equal(t, c.config, files(t, d.dir)["config.toml.before-drover"])
			config, err := d.inEffect(t.Context(), d.config)
			require.NoError(t, err)
			require.Equal(t, c.systemd, config.Containerd.Runtimes["drover"].Options.SystemdCgroup)
			require.Equal(t, runcType, config.model("").Type, "containerd 1.7 needs the default handler in the file")

			for range 2 {
				require.NoError(t, d.RemoveHandler(t.Context()))
				require.Equal(t, 2, d.restarts())
			}
			require.Equal(t, map[string]string{"config.toml": c.config}, files(t, d.dir))
			info, err := os.Stat(d.config)
			require.NoError(t, err)
			require.EqualValues(t, 0o640, info.Mode())
		})
	}
}

func TestUnusableContainerdConfigIsLeftAlone(t *testing.T) {
	for want, config := range map[string]string{
		"line 2":                    "version = 2\n[plugins\n",
		"containerd config migrate": "[plugins.cri]\nsandbox_image = 'pause'\n",
		"not in {braces}":           "version = 2\n[plugins.\"io.containerd.grpc.v1.cri\"]\ncontainerd = {snapshotter = 'native'}\n",
	} {
		d := newContainerd(t, "containerd", config)
		require.ErrorContains(t, d.AddHandler(t.Context(), atOnce), want)
		require.Equal(t, map[string]string{"config.toml": config}, files(t, d.dir))
		require.Zero(t, d.restarts())
	}
}

func TestFailedRestartRestoresTheConfig(t *testing.T) {
	d := newContainerd(t, "containerd", configV2)
	d.restart[2] = `echo >>"$0"; if grep -q drover ` + d.config + `; then echo no such handler; exit 1; fi`
	require.ErrorContains(t, d.AddHandler(t.Context(), atOnce), "no such handler")
	require.Equal(t, map[string]string{"config.toml": configV2}, files(t, d.dir))
	require.Equal(t, 2, d.restarts())
}

func TestInterruptedRestartIsRepeated(t *testing.T) {
	d := newContainerd(t, "containerd", configV2)
	require.NoError(t, d.AddHandler(t.Context(), atOnce))
	done := files(t, d.dir)
	require.NoError(t, os.WriteFile(d.config+pendingSuffix, nil, 0o600))
	require.NoError(t, d.AddHandler(t.Context(), atOnce))
	require.Equal(t, 2, d.restarts())
	require.Equal(t, done, files(t, d.dir))
}

func TestHandlerFollowsLaterEdits(t *testing.T) {
	d := newContainerd(t, "containerd", configV2)
	require.NoError(t, d.AddHandler(t.Context(), atOnce))
	edit := func(text string) string {
		return strings.Replace(text, "SystemdCgroup = true", "SystemdCgroup = false", 1) + "[debug]\nlevel = 'info'\n"
	}
	require.NoError(t, os.WriteFile(d.config, []byte(edit(files(t, d.dir)["config.toml"])), 0))
	require.NoError(t, d.AddHandler(t.Context(), atOnce))
	require.NotContains(t, files(t, d.dir)["config.toml"], "SystemdCgroup = true")
	require.NoError(t, d.RemoveHandler(t.Context()))
	require.Equal(t, map[string]string{"config.toml": edit(configV2)}, files(t, d.dir))
}

func TestHandlerIsRemovedWithoutItsMarkers(t *testing.T) {
	d := newContainerd(t, "containerd", configV2)
	require.NoError(t, d.AddHandler(t.Context(), atOnce))
	const later = "[debug]\nlevel = 'info'\n"
	rewritten := strings.NewReplacer("\n"+beginMarker+"\n", "", endMarker+"\n", later).Replace(files(t, d.dir)["config.toml"])
	require.NoError(t, os.WriteFile(d.config, []byte(rewritten), 0))
	require.NoError(t, d.AddHandler(t.Context(), atOnce))
	require.Equal(t, 1, d.restarts())
	require.NoError(t, d.RemoveHandler(t.Context()))
	require.Equal(t, map[string]string{"config.toml": configV2 + later}, files(t, d.dir))
}

func TestK3sAndRKE2GetATemplate(t *testing.T) {
	const own = baseTemplate + "{{ if .NodeConfig }}\n[debug]\n{{ end }}\n"
	for _, c := range []struct{ distribution, config, template, content string }{
		{"k3s", configV2, "config.toml.tmpl", ""},
		{"k3s", configV3, "config-v3.toml.tmpl", ""},
		{"rke2", configV3, "config-v3.toml.tmpl", own},
		{"rke2", configV2, "config.toml.tmpl", baseTemplate},
	} {
		d := newContainerd(t, c.distribution, c.config)
		base := baseTemplate
		if c.content != "" {
			base = c.content
			require.NoError(t, os.WriteFile(filepath.Join(d.dir, c.template), []byte(c.content), 0o600))
		}
		before := files(t, d.dir)
		require.NoError(t, d.AddHandler(t.Context(), atOnce))
		after := files(t, d.dir)
		require.Equal(t, c.config, after["config.toml"])
		block, ok := strings.CutPrefix(after[c.template], base)
		require.True(t, ok, after[c.template])

		require.NoError(t, os.WriteFile(d.config, []byte(c.config+block), 0)) // as the distribution does at its start
		require.NoError(t, d.CheckHandler(t.Context()))
		require.NoError(t, d.AddHandler(t.Context(), atOnce))
		require.Equal(t, 1, d.restarts())

		require.NoError(t, d.RemoveHandler(t.Context()))
		require.NoError(t, os.WriteFile(d.config, []byte(c.config), 0))
		require.Equal(t, before, files(t, d.dir))
	}
}

func TestCNIDirectoriesComeFromContainerd(t *testing.T) {
	for _, config := range []string{configV2, configV3} {
		cni, err := newContainerd(t, "containerd", config).CNI(t.Context(), install.CNI{ConfDir: "/chosen"})
		require.NoError(t, err)
		require.Equal(t, CNI{ConfDir: "/chosen", BinDir: "/usr/lib/cni"}, cni)
	}
}

func FuzzHandlerBlock(f *testing.F) {
	for _, seed := range []string{configV2, configV3, "", "version = 2", "# x"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, config []byte) {
		base := string(withoutHandler(config))
		block, err := handlerBlock([]byte(base), handler{})
		if err != nil || strings.Contains(base, "drover") {
			return
		}
		after, err := parseContainerd([]byte(base + string(block)))
		require.NoError(t, err)
		require.True(t, after.cri().has(handler{}))
		require.Equal(t, base, string(withoutHandler([]byte(base+string(block)))))
	})
}
