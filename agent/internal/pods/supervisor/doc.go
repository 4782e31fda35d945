// Package supervisor runs host pods: it creates them, restarts their containers, and stops them.
package supervisor
