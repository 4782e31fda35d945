// Package checkpoint keeps checkpoints on the disk of a node: what a pod had in memory and in its files at one moment, from which
// it can begin anew.
//
// A checkpoint is a directory with files and a record of them, written last:
//
//	checkpoint.json   what it is of, and the size and digest of each file
//	images/...        the images of CRIU, a directory a container
//	memory/N          what had changed in the pod's memory since N-1, if the images lack that
//	files/N           what had changed in the pod's files since N-1, from 0 on, to be applied in that order
//
// What isn't whole has another name, and is removed when the store is opened. A checkpoint never changes, so several share files that they
// have in common.
//
// Only what has arrived of one that another store was sending stays, until [Store.DropParts]. To go on with it, this store reads it for
// [Store.Describe], the other one finds by [Store.Compare] how much of that is right, and leaves it out of [Store.SendRest].
package checkpoint
