package detached

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// packagedCRIUDir is where the drover-criu package installs the patched CRIU. It is not in PATH, so other programs keep
// using the system's CRIU.
const packagedCRIUDir = "/usr/libexec/drover"

// CRIU returns the CRIU to run: the drover-criu package's if that is installed, and otherwise "criu", to be found in PATH.
func CRIU() string { return criuIn(packagedCRIUDir) }

func criuIn(dir string) string {
	if path, err := exec.LookPath(filepath.Join(dir, "criu")); err == nil {
		return path
	}
	return "criu"
}

// preferCRIU puts dir first in env's PATH if it holds a CRIU. runc looks for CRIU in PATH, and must restore with the same
// one that the agent has probed.
func preferCRIU(env []string, dir string) []string {
	if !filepath.IsAbs(criuIn(dir)) {
		return env
	}
	i := slices.IndexFunc(env, func(variable string) bool { return strings.HasPrefix(variable, "PATH=") })
	if i < 0 {
		return append(env, "PATH="+dir)
	}
	env[i] = "PATH=" + strings.TrimSuffix(dir+":"+strings.TrimPrefix(env[i], "PATH="), ":")
	return env
}
