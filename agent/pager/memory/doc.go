// Package memory reads the memory of a running or frozen pod from outside, and finds the pages written since the previous scan.
//
// For each process it reports the private pages: anonymous ones, whatever their protection, and the copied-on-write pages of
// private file mappings. It reports each shared object (anonymous, memfd, System V, files on tmpfs) once per pod. It omits
// untouched pages, the zero page and pages that a file still holds; those are sent in CRIU's images or not at all. The result
// includes every page that CRIU restores lazily, because a missed page would read as zeros after the move.
//
// Processes may fork, exec, exit, map and unmap at any time. A Scan is exact for memory that does not change while it runs, and
// the next Scan finds the rest. The last Scan runs on the frozen pod and is authoritative.
package memory
