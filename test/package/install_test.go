//go:build packaging

package packaging

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/test/demo"
)

const module = "github.com/drover-mesh/drover"

// goInstalled is where the system has the binary that go install made.
const goInstalled = "/opt/go/drover"

// The steps share one system. The first two install what all later ones need, and the last one removes the patched CRIU.
func TestInstall(t *testing.T) {
	s := newSystem(t)
	if !t.Run("go install", s.goInstall) || !t.Run("apt install", s.aptInstall) {
		return
	}
	t.Run("the package runs the demo", func(t *testing.T) { s.requireDemo(t, "drover") })
	t.Run("the go install binary runs the demo", func(t *testing.T) { s.requireDemo(t, goInstalled) })
	t.Run("first move on two hosts", s.firstMove)
	t.Run("licence notices", s.notices)
	t.Run("CRIU's source", s.criuSource)
	t.Run("arm64", s.arm64)
	t.Run("unpatched CRIU", s.unpatchedCRIU)
}

// goInstall installs the commit at HEAD, as docs/start/install.md describes.
func (s system) goInstall(t *testing.T) {
	proxies := "file://" + run(t, nil, "go", "env", "GOMODCACHE") + "/cache/download," + run(t, nil, "go", "env", "GOPROXY")
	commit := run(t, nil, "git", "rev-parse", "HEAD")
	run(t, []string{
		"GOPRIVATE=" + module, "GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1", "GIT_CONFIG_VALUE_0=https://" + module,
		"GIT_CONFIG_KEY_0=url.file://" + run(t, nil, "git", "rev-parse", "--show-toplevel") + ".insteadOf",
		// A separate module cache keeps this commit out of the user's. It is filled from the user's, which is already verified.
		"GOMODCACHE=" + t.TempDir(), "GOPROXY=" + proxies, "GOSUMDB=off",
		"GOBIN=" + s.path(filepath.Dir(goInstalled)), "CGO_ENABLED=0",
	}, filepath.Join(run(t, nil, "go", "env", "GOROOT"), "bin", "go"), "install", "-modcacherw", "-trimpath", module+"/cmd/drover@"+commit)

	version := strings.Fields(s.sh(t, goInstalled+" version"))[1]
	if !strings.HasSuffix(version, "-"+commit[:12]) {
		require.Contains(t, strings.Fields(run(t, nil, "git", "tag", "--points-at", commit)), version, "neither a pseudo-version nor a tag of HEAD")
	}

	said := s.sh(t, goInstalled+` lab demo 2>&1 || echo "exit code $?"`)
	t.Log(said)
	require.Contains(t, said, "apt install runc conmon mmdebstrap")
	require.Contains(t, said, "apt install ./drover-criu_*.deb")
	require.Contains(t, said, "exit code 6")
}

func (s system) aptInstall(t *testing.T) {
	run(t, []string{"DEB_COMPRESSION=gzip"}, "make", "deb", "DEB_DIR="+s.path("/root"))
	require.NotContains(t, s.sh(t, "apt install --yes ./drover*.deb"), "pods need CRIU")
	require.Empty(t, s.sh(t, "command -v cc gcc clang make go || true"))
	require.NotContains(t, s.sh(t, "dpkg --listfiles drover-criu"), "bin/", "it must not replace or hide the system's CRIU")
	require.Equal(t, []string{"alerts.yaml", "dashboard.json"}, strings.Fields(s.sh(t, "ls /usr/share/drover/monitoring")))

	// From here on, any use of the CRIU in PATH fails.
	s.write(t, "/usr/local/sbin/criu", "#!/bin/sh\necho 'Error: this is not the packaged CRIU' >&2\nexit 1\n")
	criu := s.finding(t, "drover doctor -o json", "criu")
	require.Equal(t, doctor.OK, criu.Level, "%+v", criu)
	require.Contains(t, s.sh(t, "/usr/lib/drover/deps.sh criu"), "criu check passes", "there is nothing left to compile")
}

// labName keeps the lab's cgroups, which the system shares with this machine, apart from those of other labs.
func labName() string { return fmt.Sprintf("pkg%d", os.Getpid()) }

// requireDemo runs the demo, which fails unless the client's connection and every increment survive the move.
func (s system) requireDemo(t *testing.T, drover string) {
	t.Helper()
	var result demo.Result
	require.NoError(t, json.Unmarshal([]byte(s.sh(t, drover+" lab demo --sites 2 --moves 1 -o json --name "+labName())), &result))
	require.Len(t, result.Moves, 1)
}

// firstMove runs the commands of "A first move" in docs/start/install.md. The lab has no systemd and no registry, so the test
// also starts the agents and loads the image.
func (s system) firstMove(t *testing.T) {
	out := s.sh(t, "lab="+labName()+`
drover lab up --name $lab --sites 2 --bare
trap 'drover lab down --name $lab' EXIT
on() { drover lab exec --name $lab "$1" -- bash -ec "$2"; }
await() { for _ in $(seq 120); do on "$@" && return; sleep 0.5; done; return 1; }

on ams 'drover mesh init prod --overlay wireguard'
drover lab start --name $lab ams
await ams 'drover node ls | grep -w Ready'
on fra "$(on ams 'drover mesh token create' | grep -o 'echo drover1-.*')"
drover lab start --name $lab fra
await ams '[ $(drover node ls | grep -cw Ready) = 2 ]'
on ams 'drover image load redis /var/cache/drover/images/*-redis-server-*.tar'
on ams 'drover pod run --node ams -f /usr/share/doc/drover/examples/redis.yaml'
await ams 'drover pod exec redis -- redis-cli set greeting hello'
on ams 'drover migrate redis --to fra'
echo "after the move: $(on fra 'drover pod exec redis -- redis-cli get greeting')"`)
	require.Contains(t, out, "after the move: hello")
}

func (s system) unpatchedCRIU(t *testing.T) {
	built := run(t, nil, "configs/deps.sh", "criu-unpatched")
	run(t, nil, "install", filepath.Join(built, "criu"), s.path("/usr/local/sbin/criu"))
	s.sh(t, "apt remove --yes drover-criu")

	criu := s.finding(t, "drover doctor -o json", "criu")
	require.Equal(t, doctor.Warn, criu.Level)
	require.Regexp(t, `^4\.2\b.*lacks patches`, criu.Found)
	require.Regexp(t, `^apt install \./drover-criu_`, criu.Cure)
	s.requireDemo(t, "drover")
}

// arm64 runs as much as user-mode emulation can. It has no ptrace, so no pod can move.
func (s system) arm64(t *testing.T) {
	run(t, []string{"DEB_COMPRESSION=gzip"}, "make", "deb", "ARCH=arm64", "DEB_DIR="+s.path("/arm64"))
	run(t, []string{"GOARCH=arm64", "CGO_ENABLED=0"}, "go", "test", "-c", "-trimpath", "-vet=off", "-o", s.path("/arm64/criu.test"), "./agent/criu")
	s.sh(t, "apt install --yes --no-install-recommends qemu-user && dpkg-deb --extract /arm64/drover_*_arm64.deb /arm64/files")
	require.Equal(t, "arm64", s.sh(t, "dpkg-deb --field /arm64/drover_*_arm64.deb Architecture"))
	require.Equal(t, "arm64", s.sh(t, "dpkg-deb --field /arm64/drover-criu_*_arm64.deb Architecture"))
	require.FileExists(t, s.path("/arm64/files/usr/share/man/man1/drover.1.gz"))
	requireNotices(t, s.path("/arm64/files"))

	const drover = "unshare --net qemu-aarch64 -cpu cortex-a72 /arm64/files/usr/bin/drover"
	require.Contains(t, s.sh(t, drover+" version"), "linux/arm64")
	// Other checks may fail under emulation, which makes the exit code 6.
	architecture := s.finding(t, drover+" doctor -o json || [ $? = 6 ]", "architecture")
	require.Equal(t, doctor.OK, architecture.Level)
	require.Contains(t, s.sh(t, "qemu-aarch64 -cpu cortex-a72 /arm64/criu.test -test.v -test.run CPU"), "PASS: TestCPUCheckDoesNotNeedCRIUOnARM")
}
