// Package memsync reads the memory of running and frozen pods, and sends it to other nodes.
package memsync
