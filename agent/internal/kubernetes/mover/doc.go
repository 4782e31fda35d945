// Package mover moves the kubelet's pods through the one migration pipeline. It adopts a pod into the mesh before its first move,
// adds the steps that change Kubernetes objects to both ends of a move, and forgets a pod whose sandbox has ended.
package mover
