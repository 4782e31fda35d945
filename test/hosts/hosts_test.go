//go:build hosts

package hosts

import (
	"testing"
)

// One host after the other through the life of a mesh. Each step builds on those before it.
func TestHosts(t *testing.T) {
	w := newWorld(t, packLife)
	say("two hosts up")
	runSteps(t, []step{
		{"install the package", w.install},
		{"move a pod through NAT and a relay, on the kernel's WireGuard", w.relayInLab},
		{"join both into a mesh", w.join},
		{"the kernel tells of mappings and of writes", w.askKernel},
		{"move a large file that is written", w.moveTable},
		{"writes to memory are tracked", w.trackWrites},
		{"run a pod, with a client connected", w.runPod},
		{"move it there", func(t *testing.T) { w.move(t, w.h1, w.h2) }},
		{"move it back", func(t *testing.T) { w.move(t, w.h2, w.h1) }},
		{"change the keys of its network", w.rotateKeys},
		{"restart and kill the agent", w.killAgent},
		{"restart the host's network service", w.restartNetwork},
		{"cut the link in a move, and heal it", w.cutLink},
		{"upgrade with the pod running", w.upgrade},
		{"nothing was lost or doubled", w.stopClient},
		{"reboot the pod's host", w.reboot},
		{"remove and install again, with the pod running", w.reinstall},
		{"let systemd make the control groups", w.systemdDriver},
		{"purge", w.purge},
		{"a third host joins from behind NAT", w.joinThroughNAT},
		{"its lesser CPU is refused", w.refuseLesser},
		{"the relay and the tunnel outlive their agents", w.killAgentsBehindNAT},
		{"it returns after a reboot, and is purged", w.rebootBehindNAT},
		{"no kernel complained", w.oopses},
	})
}

type step struct {
	name string
	do   func(*testing.T)
}

// runSteps stops at the first step that fails.
func runSteps(t *testing.T, steps []step) {
	t.Helper()
	for _, step := range steps {
		if !t.Run(step.name, step.do) {
			return
		}
		say("%s: done", step.name)
	}
}
