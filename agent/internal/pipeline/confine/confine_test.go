package confine

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/criu"
)

const (
	containerd = "cri-containerd.apparmor.d"
	// debian is a part of the list on a Kubernetes node with Debian 13.
	debian = containerd + " (enforce)\nrunc (unconfined)\nbusybox (unconfined)\nnamed (enforce)\nweb (enforce)\nweb//cgi (enforce)\nMongoDB Compass (unconfined)\n"
)

// read returns a container with that "process" and "linux" on a host with those profiles, or without AppArmor.
func read(t testing.TB, fields, profiles string) Container {
	t.Helper()
	config, list := filepath.Join(t.TempDir(), "config.json"), filepath.Join(t.TempDir(), "profiles")
	require.NoError(t, os.WriteFile(config, []byte("{"+fields+"}"), 0o600))
	if profiles != "" {
		require.NoError(t, os.WriteFile(list, []byte(profiles), 0o600))
	}
	c, err := Read(config, list)
	require.NoError(t, err)
	return c
}

func TestAppArmorLabels(t *testing.T) {
	for name, c := range map[string]struct{ had, runtime, loaded, label, refusal string }{
		"it keeps the runtime's profile":       {containerd, containerd, debian, containerd, ""},
		"it comes from a host without":         {"", containerd, debian, containerd, ""},
		"an earlier release has dropped it":    {"runc", containerd, debian, containerd, ""},
		"it is stacked on runc's":              {containerd + "//&runc", containerd, debian, containerd, ""},
		"it is stacked on none":                {containerd + "//&unconfined", containerd, debian, containerd, ""},
		"one that confined nothing before":     {"toybox", "", "", "", ""},
		"it has entered a child profile":       {"web//cgi", "web", debian, "web//cgi", ""},
		"the host has attached one by path":    {"named", "", debian, "named", ""},
		"runc's own is unknown here":           {"runc", "", "", "", ""},
		"one that confines nothing":            {"busybox", "", debian, "", ""},
		"such a one replaces no real profile":  {"busybox", containerd, debian, containerd, ""},
		"the target has no AppArmor":           {containerd, "", "", "", "lacks its AppArmor profile " + containerd},
		"the target lacks the pod's own":       {"", "strict", debian, "", "lacks its AppArmor profile strict"},
		"the target gives another":             {"named", containerd, debian, "", "profile named, but the target gives it " + containerd},
		"a longer name is not a child profile": {"web2", "web", debian + "web2 (enforce)\n", "", "but the target gives it web"},
	} {
		t.Run(name, func(t *testing.T) {
			container, thread := read(t, `"process": {"apparmorProfile": "`+c.runtime+`"}`, c.loaded), criu.Confinement{AppArmor: c.had}
			container.Unconfining = []string{"toybox"}
			label, err := container.Admit(thread)
			assert.Equal(t, c.label, label)
			relabelled, never := container.Relabel(thread)
			require.NoError(t, never)
			if c.refusal != "" {
				require.ErrorContains(t, err, c.refusal)
				assert.Equal(t, c.runtime, relabelled)
				return
			}
			require.NoError(t, err)
			assert.Equal(t, c.label, relabelled)
		})
	}
}

func TestProfilesAreComparedBeforeAMove(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"1/attr/current": containerd + "//&runc (mixed)\n", "2/attr/current": "named (enforce)\n", "3/attr/current": "unconfined\n",
		"source": debian, "idle": "runc (unconfined)\n", "lax": "named (unconfined)\n",
	} {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	used, err := InUse(dir, []int{1, 2, 3, 4}, filepath.Join(dir, "source"))
	require.NoError(t, err)
	require.Equal(t, map[string]bool{containerd: true, "runc": false, "named": true}, used)
	for target, want := range map[string][]string{"source": nil, "idle": {"named"}, "lax": {"named"}, "none": {containerd, "named"}} {
		missing, err := Missing(used, filepath.Join(dir, target))
		require.NoError(t, err)
		assert.Equal(t, want, missing, target)
	}
}

func TestWeakerThreadsAreRefused(t *testing.T) {
	const strict = `"process": {"noNewPrivileges": true, "capabilities": {"bounding": ["CAP_KILL", "CAP_BPF"]}}, "linux": {"seccomp": {}}`
	confined := criu.Confinement{Capabilities: 1<<unix.CAP_KILL | 1<<unix.CAP_BPF, Seccomp: true, NoNewPrivileges: true}
	container := read(t, strict, "")
	for refusal, weaken := range map[string]func(*criu.Confinement){
		"it has CAP_NET_RAW, CAP_CHECKPOINT_RESTORE, which": func(c *criu.Confinement) { c.Capabilities |= 1<<unix.CAP_NET_RAW | 1<<unix.CAP_CHECKPOINT_RESTORE },
		"no seccomp filter":      func(c *criu.Confinement) { c.Seccomp = false },
		"lacks no_new_privs":     func(c *criu.Confinement) { c.NoNewPrivileges = false },
		"lose its SELinux label": func(c *criu.Confinement) { c.SELinux = "system_u:system_r:container_t:s0:c12,c34" },
	} {
		thread := confined
		weaken(&thread)
		_, err := container.Admit(thread)
		require.ErrorContains(t, err, refusal)
	}
	for _, inherited := range []string{"", "system_u:system_r:unconfined_service_t:s0", "unconfined_u:unconfined_r:spc_t:s0-s0:c0.c1023"} {
		confined.SELinux = inherited
		for _, c := range []Container{container, read(t, "", "")} {
			label, err := c.Admit(confined)
			require.NoError(t, err)
			assert.Empty(t, label)
		}
	}
	_, err := read(t, `"process": {"selinuxLabel": "system_u:system_r:container_t:s0:c1,c2"}`, "").Admit(confined)
	require.ErrorContains(t, err, "the target gives it the SELinux label")
}

// Whatever a source sends, an admitted thread has the runtime's profile, and only loaded ones.
func FuzzLabel(f *testing.F) {
	f.Add("web//cgi//&runc", debian)
	f.Add("//&", "web (enforce)\n (\n")
	f.Fuzz(func(t *testing.T, had, loaded string) {
		c := read(t, `"process": {"apparmorProfile": "web"}`, loaded)
		label, err := c.Admit(criu.Confinement{AppArmor: had})
		if err != nil {
			return
		}
		require.Regexp(t, `(^|//&)web($|//)`, label)
		again, err := c.Admit(criu.Confinement{AppArmor: label})
		require.NoError(t, err)
		require.Equal(t, label, again)
	})
}
