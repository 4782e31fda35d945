// Package probe runs the startup, liveness and readiness probes and the lifecycle hooks of host pods.
package probe
