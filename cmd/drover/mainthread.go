package main

import "runtime"

// A goroutine that enters a pod's namespaces locks its thread, and the thread exits with the goroutine. The main thread can't
// exit: it would keep those namespaces alive, and /proc/self would show the pod's mounts and network from then on. Locking it
// to the main goroutine prevents that, and works only in an init function (see runtime.LockOSThread).
func init() { runtime.LockOSThread() }
