// Package kernelstate reads, with BPF, state of threads, files and sockets that a dump needs and that no system call reports
// without destroying it.
//
// It may import the folders up to preserve, in the order of docs/ARCHITECTURE.md.
package kernelstate
