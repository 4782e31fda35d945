package main

import "runtime"

// Goroutines that enter a pod's namespaces lock their threads and end with them. The main thread can't end: it would stay where it
// was taken, keep those namespaces alive, and have /proc/self show the pod's mounts and network from then on. So no goroutine but the main one
// gets it, which only an init function can see to (runtime.LockOSThread).
func init() { runtime.LockOSThread() }
