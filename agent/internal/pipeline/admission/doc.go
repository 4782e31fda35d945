// Package admission checks whether this node can take a pod: its CPU, kernel, CRIU, memory and disks.
package admission
