// Package fence stops the pods of a node when the node's lease expires, even if its agent is dead or hung.
//
// A pod that other nodes may take over runs only while its node has a lease. Two mechanisms enforce that, and neither
// needs the agent:
//
//   - The fence is a separate process, `drover fence`. It keeps the freezers of such pods open and its memory locked,
//     so it can freeze them the moment the lease expires, without disk access, allocation or a reply from anyone. It
//     thaws a pod only on request, and only with a new lease.
//   - The egress block ([Mute]) is a set of nftables rules. A pod's packets pass its host-side device only while an
//     element of an nftables set exists, and that element times out with the lease.
//
// The agent renews both whenever it renews the lease. The fence freezes the pod-level cgroup, and moves freeze the
// containers' cgroups below it. So neither can undo the other's freeze.
package fence
