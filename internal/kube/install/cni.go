package install

import (
	"fmt"
	"slices"
)

// The ConfigMap in drover's namespace in which kubectl drover doctor records the CNI plugins that have passed its test move, one
// on each line.
const (
	TestedCNIMap = "drover-cni"
	TestedCNIKey = "tested"
)

// UnfitError says why pods can't move in a cluster's network, and what helps.
type UnfitError struct{ Reason, Fix string }

func (e *UnfitError) Error() string { return e.Reason + "; " + e.Fix }

// KeepEntry is the fix for a CNI that removes drover's plugin from its configuration.
const KeepEntry = "let the CNI keep other plugins in that file; for Cilium, set cni.exclusive=false"

// Judge returns those of a configuration's plugins that need a test move, or an [*UnfitError] for one that is known not to work.
// drover takes a moving pod off the CNI's device, and relies on the node's routes from then on.
func (c CNI) Judge(plugins []string) (unknown []string, err error) {
	const routed = "use a CNI that delivers by routes, such as Flannel or Calico"
	for _, name := range plugins {
		unfit := func(habit, fix string) error {
			return &UnfitError{Reason: fmt.Sprintf("the CNI plugin %s %s", name, habit), Fix: fix}
		}
		if slices.Contains(c.Allow, name) {
			continue
		}
		switch name {
		case "ptp", "bridge", "flannel", "portmap", "loopback", "tuning", "firewall", "bandwidth": // flannel only calls bridge
		case "cilium-cni":
			return nil, unfit("delivers packets by its own eBPF maps, so a moving pod would be cut off",
				"set Cilium's cni.exclusive=false, endpointRoutes.enabled=true and bpf.hostLegacyRouting=true, add cilium-cni to drover's cni.allow, and run kubectl drover doctor")
		case "antrea", "kube-ovn", "ovn-k8s-cni-overlay":
			return nil, unfit("delivers packets by Open vSwitch, so a moving pod would be cut off", routed)
		case "macvlan", "ipvlan", "sriov", "host-device":
			return nil, unfit("connects pods past the node's routes, so a moving pod would be cut off", routed)
		case "aws-cni", "azure-vnet":
			return nil, unfit("takes addresses from the cloud's network, which can give a moved pod's address to another machine", routed)
		default:
			unknown = append(unknown, name)
		}
	}
	return unknown, nil
}
