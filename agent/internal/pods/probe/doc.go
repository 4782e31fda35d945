// Package probe runs the startup, liveness and readiness probes and the lifecycle hooks of host pods, and commits their readiness.
package probe
