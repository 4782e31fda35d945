// Package process lists the processes of a pod and their memory mappings.
package process
