// Package workloads runs the leader's controllers for applied objects. The workload controller keeps the Pod objects of
// Deployments, StatefulSets, DaemonSets and Jobs, and the Jobs of CronJobs. The pod controller makes the placed pods match the Pod
// objects. Packages podapi, objects and ports answer the requests for single pods, for applied objects and for forwarded ports.
//
// Both controllers decide in pure functions, and every command names the version that it was decided on. A new leader therefore
// needs nothing from the old one, and commands that are still in flight do no harm.
//
// It may import the folders up to failover, in the order of docs/ARCHITECTURE.md.
package workloads
