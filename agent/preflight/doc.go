// Package preflight inspects a running pod for anything that would prevent a move, before the pod is paused.
//
// It only reads /proc and the socket diagnostics of the pod's network namespace. It injects, traces and freezes nothing. It
// refuses what CRIU 4.2 can't dump or would silently lose; each check cites the CRIU source file that it follows. It can't see
// state that the kernel does not expose, such as Landlock rules and System V semaphore adjustments.
package preflight
