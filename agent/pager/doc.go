// Package pager holds the words in which the memory of a moving pod is spoken of. The packages below it move that memory, so
// that the downtime of a move does not grow with it:
//
//   - memory reads a pod's memory at its source, and finds out what was written since it last looked;
//   - send decides what of it has to cross, in rounds while the pod runs and once more while it is frozen;
//   - batch is how it crosses: frames of pages, compressed or as changes to earlier ones;
//   - store keeps at the target what has arrived;
//   - fill answers there the page faults of the restored pod, from that store, in a process of its own;
//   - sysv is how both ends get at System V segments, which have no paths.
package pager
