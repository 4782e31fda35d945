// Package recovery restarts pods after a reboot or a failover, and removes stale copies.
package recovery
