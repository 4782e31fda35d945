// Package probe runs the startup, liveness and readiness probes of host pods.
package probe
