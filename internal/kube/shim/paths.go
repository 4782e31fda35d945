// Package shim holds the files through which the agent directs the runtime wrapper and the CNI plugin. They use no socket, so pods
// start and stop while the agent is away.
package shim

// Where drover is on a Kubernetes node.
const (
	// BinDir holds drover's programs, and its CRIU as criu.
	BinDir = "/var/lib/drover/bin"
	// Dir holds the files of this package.
	Dir = "/var/lib/drover/kubelet"
	// RuncLink is a symbolic link to the runc that the wrapper calls.
	RuncLink = BinDir + "/runc"
)
