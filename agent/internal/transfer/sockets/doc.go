// Package sockets moves the connections that stay inside a pod, as far as the CRIU of one container can't: unix sockets between
// containers, and TCP over loopback. It moves all connections that wait to be accepted, and the pod's own packet filter. It also restarts
// connections that lost a segment just before the dump. DESIGN.md explains how.
package sockets

// Pod says where a pod is that is being dumped or restored.
type Pod struct {
	NetNS      string // path of its network namespace
	Containers []Container
}

// Container is one container of a [Pod].
type Container struct {
	Name   string
	Images string // directory of its CRIU images
	Work   string // CRIU's work directory; only for a restore
	Cgroup string // directory of the cgroup that holds its processes
}
