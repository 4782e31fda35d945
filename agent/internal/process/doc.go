// Package process lists the processes of a pod and what they map.
package process
