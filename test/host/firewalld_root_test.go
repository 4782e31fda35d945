//go:build root

package host

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// startFirewalld runs the distribution's firewalld on a site, and returns a function that runs commands beside it.
func (m *mesh) startFirewalld(t *testing.T, site string) (run func(script string)) {
	t.Helper()
	image, err := workload.Image(t.Context(), func(line string) { t.Log(line) }, "firewalld", "dbus", "dash", "coreutils", "base-files", "netbase")
	require.NoError(t, err)
	const root = "/var/lib/drover/firewalld"
	m.inSite(t, site, fmt.Sprintf(`mkdir %s; cd %[1]s; tar -xf %s; mkdir -p run/dbus var/log; [ -e var/run ] || ln -s ../run var/run
printf 'root:x:0:0::/:/bin/sh\nmessagebus:x:100:100::/:/bin/sh\n' >etc/passwd; printf 'root:x:0:\nmessagebus:x:100:\n' >etc/group`, root, image))
	inside := func(ctx context.Context, script string) *exec.Cmd {
		return m.Exec(ctx, site, "chroot", root, "sh", "-ec", script)
	}
	m.inSite(t, site, "chroot "+root+" dbus-daemon --system --fork --nopidfile >/dev/null 2>&1 </dev/null")
	m.inSite(t, site, "setsid chroot "+root+" firewalld --nofork >/dev/null 2>&1 </dev/null &") // both end with the site
	eventually(t, "firewalld runs", func() error { return inside(t.Context(), "firewall-cmd --state").Run() })
	return func(script string) {
		t.Helper()
		out, err := inside(t.Context(), script).CombinedOutput()
		require.NoError(t, err, "%s: %s", script, out)
	}
}

func TestTheManualsRulesForFirewalldWorkBothWays(t *testing.T) {
	m := twoSites(t, lab.Options{Name: firewalldName})
	manual, err := os.ReadFile("../../docs/network/network.md")
	require.NoError(t, err)
	commands := regexp.MustCompile("(?s)For firewalld:\n\n(.*?)\n\n").FindSubmatch(manual)
	require.NotNil(t, commands)
	m.run(t, "fra", bytes.Replace(workload.Redis, []byte("resources:"), []byte("ports: [{containerPort: 6379, hostPort: 6380}]\n      resources:"), 1))
	server, sources := m.outsideServer(t)

	firewalld := m.startFirewalld(t, "fra")
	firewalld("for p in 7400/udp 7400/tcp 7946/udp 7946/tcp 4789/udp; do firewall-cmd --permanent --add-port=$p; done")
	fromPods, _, _ := strings.Cut(string(commands[1]), "\n")
	firewalld(fromPods + "; firewall-cmd --reload")
	m.awaitWhole(t)
	report := m.do(t, "fra", "doctor")
	require.Regexp(t, `firewall +warn .*has no rule that accepts connections to 10.88.0.0/16`, report)
	require.Contains(t, report, "--new-policy=drover")
	require.Regexp(t, `pod traffic +warn +no pod on fra answers a ping`, m.do(t, "ams", "doctor"))

	firewalld(string(commands[1]))
	require.Regexp(t, `firewall +ok`, m.do(t, "fra", "doctor"))
	require.Regexp(t, `pod traffic +ok +a pod on fra answers a ping`, m.do(t, "ams", "doctor"))
	for _, s := range m.Sites() {
		counter, err := workload.NewCounter(t.Context(), m.Dialer(lab.ClientSite), net.JoinHostPort(s.Address.String(), "6380"))
		require.NoError(t, err, "the host port at %s", s.Name)
		counter.Start()
		m.requireUnharmed(t, counter)
	}
	m.do(t, "ams", "mesh", "network", "--no-masquerade", "")
	pod, err := m.clients["ams"].GetPod(t.Context(), "redis")
	require.NoError(t, err)
	eventually(t, "the pod reaches the outside", m.callOutside(t, pod, server))
	require.NotEmpty(t, <-sources)
}

// The sites' own links stand for a VPN with Tailscale's rule and MTU.
func TestMeshWorksOverAVPN(t *testing.T) {
	m := bare(t, vpnName, 2)
	for _, s := range m.Sites() {
		m.inSite(t, s.Name, "ip link set wan0 mtu 1280; ip route add 10.77.0.0/16 dev wan0 table 52; ip rule add pref 5270 lookup 52")
	}
	m.refused(t, "mtu: 1280 on wan0, 1230 for pods", "ams", "mesh", "init", "--pod-cidr6", podCIDR6.String())
	m.do(t, "ams", "mesh", "init")
	m.startNode(t, "ams")
	m.settle(t, "fra", "ams")
	require.NoError(t, m.load(t.Context(), "ams", "redis", images["redis"]))
	counter := m.publicRedis(t, "fra", workload.Redis, 1<<20)
	require.Regexp(t, `pod traffic +ok +a pod on fra answers a ping`, m.do(t, "ams", "doctor"))
	for _, to := range []string{"ams", "fra"} {
		_, err := m.migrate(t.Context(), t, "ams", "redis", to)
		require.NoError(t, err)
	}
	m.requireUnharmed(t, counter)
}
