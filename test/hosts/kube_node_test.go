//go:build hosts

package hosts

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/kubelab"
)

const inDroverNamespace = "--namespace=" + kubelab.Namespace

// nodeInventory prints the configuration that drover edits, and whatever has its name. Claims outlive an uninstall.
const nodeInventory = `cat /etc/containerd/config.toml /etc/cni/net.d/*
{
	set +e
	ip link; ip rule; ip route show table all; nft list tables; cat /proc/1/mountinfo; readlink /proc/[0-9]*/exe
	find /etc/containerd /etc/cni /opt/cni /run/{drover,sysctl.d,modules-load.d,systemd/network*,NetworkManager} -mindepth 1
	find /var/lib/drover -mindepth 1 ! -name kubelet
	find /sys/fs/cgroup -maxdepth 2 -type d
} 2>/dev/null | grep -E 'drover|drv' | grep -v /kubelet/claims || true`

func (c *cluster) checkNodes(t *testing.T) {
	c.kubectl(t, "wait", "--for=condition=Ready", "nodes", "--all", noTimeout)
	c.apply(t, "neighbors")
	c.kubectl(t, "wait", "--for=condition=Ready", "pods", "--all", noTimeout)
	for _, g := range c.nodes() {
		require.Regexp(t, `^0::/kubepods\.slice/.*\.scope$`, must(t, g, "cat /proc/$(pidof -s sleep)/cgroup"))
		require.Regexp(t, confined, c.confinement(t, "stranger-"+g.name))
		require.Contains(t, must(t, g, "ip route"), "dev flannel.1")
		g.pristine = must(t, g, nodeInventory)
	}
}

func (c *cluster) install(t *testing.T, build string) {
	c.helm(t, "install", build, "--create-namespace", "--set=cluster.name=east,cluster.podCIDRs={10.244.0.0/16},mesh.create=true")
}

// helm installs or upgrades to a build, and waits until the nodes run it.
func (c *cluster) helm(t *testing.T, verb, build string, flags ...string) {
	t.Helper()
	c.setClocks(t)
	c.installed = build
	_, err := c.try(t.Context(), append([]string{"helm", verb, "drover", build + "/drover-chart.tgz", inDroverNamespace}, flags...)...)
	require.NoError(t, err)
	c.kubectl(t, "rollout", "status", inDroverNamespace, "daemonset/drover")
	program, err := os.ReadFile(build + "/drover")
	require.NoError(t, err)
	for _, g := range c.nodes() {
		require.Contains(t, must(t, g, "sha256sum "+kubelab.NodeCLI), fmt.Sprintf("%x", sha256.Sum256(program)))
	}
}

func (c *cluster) upgrade(t *testing.T) {
	before := c.pod(t, bare.name)
	c.helm(t, "upgrade", c.current, "--reset-then-reuse-values")
	c.requireServing(t, bare)
	require.Equal(t, before, c.pod(t, bare.name))
}

func (c *cluster) checkSettings(t *testing.T) {
	for _, g := range c.nodes() {
		requireSettings(t, g)
	}
	require.Equal(t, "0", must(t, c.h2, "udevadm settle; sort -u /proc/sys/net/ipv4/conf/drv*/rp_filter"), "udev leaves moved pods' devices alone")
}

// requireSettings checks the effects of the files that the DaemonSet puts under /run.
func requireSettings(t *testing.T, g *guest) {
	t.Helper()
	require.Equal(t, "4194304\n8192\n0", must(t, g, "sysctl -n fs.pipe-max-size fs.inotify.max_user_instances net.ipv4.conf.all.send_redirects"))
	require.Subset(t, strings.Fields(must(t, g, "ls /sys/module")), []string{"tcp_bbr", "unix_diag", "act_mirred", "nft_dup_netdev"})
	require.Contains(t, must(t, g, "systemd-analyze cat-config systemd/networkd.conf"), "\nManageForeignRoutingPolicyRules=no")
}

func (c *cluster) restartServices(t *testing.T) {
	before := c.pod(t, db.name)
	must(t, c.h2, "systemctl daemon-reload; systemctl restart systemd-networkd containerd kubelet flanneld")
	c.awaitKubectl(t, "exec", before.name, "--", "true")
	eventually(t, "drover-cni is back in the file that Flannel has replaced", func() error {
		_, err := c.h2.shell.run(t.Context(), "grep drover-cni /etc/cni/net.d/10-flannel.conflist")
		return err
	})
	c.requireServing(t, db)
	require.Equal(t, before, c.pod(t, db.name))
	c.disconnect(t, db)
}

// reboot restarts the node of two moved pods. They start again, the claim has its data, and its pod can move on.
func (c *cluster) reboot(t *testing.T) {
	const bootID = "cat /proc/sys/kernel/random/boot_id"
	c.redis(t, db.nodePort, "SET", "kept", "7")
	before := must(t, c.h2, bootID+"; systemd-run --quiet --on-active=1 --timer-property=AccuracySec=1ms systemctl reboot")
	require.NoError(t, c.h2.halt(t.Context()))
	require.Empty(t, c.h2.oops()) // the next boot replaces the console's log
	require.NoError(t, c.h2.boot(t.Context(), false))
	require.NotEqual(t, before, must(t, c.h2, bootID))
	c.setClocks(t)

	require.EqualValues(t, 7, c.redis(t, db.nodePort, "INCRBY", "kept", "0"))
	c.redis(t, web.nodePort, "PING")
	c.awaitKubectl(t, "drover", "migrate", "db-0", "--to-node", c.h1.name, "--dry-run")
	c.kubectl(t, "rollout", "status", inDroverNamespace, "daemonset/drover")
	requireSettings(t, c.h2)
	c.connect(t, db)
	c.moveConfined(t, db, c.h1)
	c.disconnect(t, db)
}

func (c *cluster) uninstall(t *testing.T) {
	friend := c.pod(t, "friend")
	_, err := c.try(t.Context(), "kubectl", "drover", "uninstall", inDroverNamespace)
	requireRefusal(t, err, "default/db-0")
	require.Contains(t, must(t, c.h1, nodeInventory), "/run/sysctl.d/50-drover.conf", "the inventory sees drover")

	c.setClocks(t)
	c.kubectl(t, "delete", "pod/bare", "pod/port", "deployment/web", "statefulset/db", "--cascade=foreground")
	c.kubectl(t, "drover", "uninstall", inDroverNamespace)
	for _, g := range c.nodes() {
		eventually(t, g.name+" is as before the install", func() error {
			if now := must(t, g, nodeInventory); now != g.pristine {
				return errors.New("it has " + strings.TrimPrefix(now, g.pristine))
			}
			return nil
		})
	}
	require.NotContains(t, c.kubectl(t, "get", "daemonsets,crds,runtimeclasses,clusterroles", "--all-namespaces", "--output=name"), "drover")
	require.Equal(t, friend, c.pod(t, "friend"))
}
