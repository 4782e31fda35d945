package host

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNodeWithSystemdGetsThePackagesSettings(t *testing.T) {
	sysctls, err := os.ReadFile("../../../../configs/package/sysctl.conf")
	require.NoError(t, err)
	s := System{From: write(t, t.TempDir(), map[string]string{"sysctl.d/50-drover.conf": string(sysctls)}), Root: t.TempDir()}
	require.NoError(t, s.Apply(t.Context()))
	require.Empty(t, files(t, s.Root), "it has no systemd")

	calls := filepath.Join(t.TempDir(), "calls")
	write(t, s.Root, map[string]string{"run/systemd/system/a.service": "", "run/sysctl.d/other.conf": ""})
	for _, name := range []string{"usr/lib/systemd/systemd-sysctl", "usr/lib/systemd/systemd-modules-load"} {
		write(t, s.Root, map[string]string{name: "#!/bin/sh\necho \"$@\" >>" + calls})
		require.NoError(t, os.Chmod(filepath.Join(s.Root, name), 0o700))
	}
	require.NoError(t, s.Apply(t.Context()))
	require.Equal(t, map[string]string{"50-drover.conf": string(sysctls), "other.conf": ""}, files(t, filepath.Join(s.Root, "run/sysctl.d")))
	called := files(t, filepath.Dir(calls))["calls"]
	require.Contains(t, called, "drover.conf\n")
	for line := range strings.Lines(string(sysctls)) { // udev applies those for devices, which begin with "-"
		if name, _, set := strings.Cut(line, " = "); set && !strings.ContainsAny(name[:1], "#-") && name != "net.ipv4.ip_forward" {
			require.Contains(t, called, "--prefix="+name)
		}
	}

	write(t, s.Root, map[string]string{"usr/bin/systemctl": "#!/bin/sh\ntest $2 = NetworkManager"})
	require.NoError(t, os.Chmod(filepath.Join(s.Root, "usr/bin/systemctl"), 0o700))
	err = s.Apply(t.Context())
	require.ErrorContains(t, err, "nmcli", "a manager that runs must be reloaded")
	require.NotContains(t, err.Error(), "networkctl")

	require.NoError(t, s.Remove())
	require.Equal(t, map[string]string{"other.conf": ""}, files(t, filepath.Join(s.Root, "run/sysctl.d")))
}
