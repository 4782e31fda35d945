// Package kubernetes adds what the kubelet's pods need to move: the steps that change objects (mover, recreate), probes that keep
// passing (shield), projected volumes, and tokens from a pod's first cluster (hometoken).
//
// It may import the folders up to moves, in the order of docs/ARCHITECTURE.md.
package kubernetes
