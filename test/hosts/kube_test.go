//go:build hosts

package hosts

import (
	"testing"
)

// The life of drover on a cluster with Flannel and a policy enforcer. Each step builds on those before it.
func TestKubernetesHosts(t *testing.T) {
	c := newCluster(t)
	say("two nodes up")
	runSteps(t, []step{
		{"the nodes run pods with systemd, cgroup v2, AppArmor and Flannel", c.checkNodes},
		{"install the release", func(t *testing.T) { c.install(t, c.released) }},
		{"the release loses the AppArmor profile in a move", c.moveWithRelease},
		{"upgrade under clients", c.upgrade},
		{"the next move restores the profile", c.moveAfterUpgrade},
		{"move a Deployment's pod under a NetworkPolicy", c.moveUnderPolicy},
		{"move a StatefulSet's pod with its volume", func(t *testing.T) { c.start(t, db); c.moveConfined(t, db, c.h2) }},
		{"a pod with a host port stays and serves", c.keepHostPort},
		{"the nodes have the package's settings", c.checkSettings},
		{"restart the node's services", c.restartServices},
		{"reboot the node", c.reboot},
		{"uninstall", c.uninstall},
		{"install the current chart", func(t *testing.T) { c.install(t, c.current) }},
		{"move a bare pod", func(t *testing.T) { c.start(t, bare); c.moveConfined(t, bare, c.h2); c.disconnect(t, bare) }},
		{"no kernel complained", c.hosts.oopses},
	})
}
