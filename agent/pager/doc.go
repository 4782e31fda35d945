// Package pager defines the types that describe the memory of a moving pod. Its subpackages transfer that memory so that the
// downtime of a move does not grow with its size:
//
//   - memory reads a pod's memory on the source and finds the pages written since the last scan;
//   - send decides which pages to transfer, in rounds while the pod runs and once more while it is frozen;
//   - batch is the wire format: frames of pages, compressed or encoded as patches to earlier pages;
//   - store holds the received pages on the target;
//   - fill is a separate process on the target that serves the restored pod's page faults from the store;
//   - sysv gives both ends access to System V segments, which have no paths.
package pager
