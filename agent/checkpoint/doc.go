// Package checkpoint stores checkpoints on a node's disk. A checkpoint holds a pod's memory and files at one moment,
// and the pod can be restarted from it.
//
// A checkpoint is a directory with files and a record that lists them. The record is written last.
//
//	checkpoint.json   the pod, and the size and digest of each file
//	images/...        CRIU's images, one directory per container
//	memory/N          changes to the pod's memory since N-1, if it is not in the images
//	files/N           changes to the pod's files since N-1; applied in order, starting at 0
//
// An incomplete checkpoint has a different name, and is removed when the store is opened. A checkpoint never changes,
// so checkpoints share the files that they have in common.
//
// A partly received checkpoint is the exception: it stays until [Store.DropParts], so that the transfer can resume. The
// receiver lists what it has with [Store.Describe]. The sender checks that with [Store.Compare], and skips the matching
// data in [Store.SendRest].
package checkpoint
