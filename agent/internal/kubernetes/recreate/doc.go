// Package recreate gives a running pod a new Pod object on its own node. That is needed when a move is aborted after it has deleted
// the pod's object to reuse the name: the kubelet can't be made to keep a pod without one.
//
// The pod keeps serving in its old sandbox until the kubelet has started the new one. Then it is dumped, removed, and restored
// there. It neither runs nor sends between the dump and the restore, so its TCP connections stay valid.
package recreate
