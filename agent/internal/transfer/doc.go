// Package transfer carries a pod's state, one kind a package: memory (memsync, paging), files (filesync, filelock, subpath),
// sockets (sockets, backlog) and images. Package freeze holds the pod still for that.
//
// It may import the folders up to measure, in the order of docs/ARCHITECTURE.md.
package transfer
