// Package store keeps at the target of a move what has arrived of the pod's memory, until the restored pod has it.
//
// A store is a directory, on a tmpfs or on disk:
//
//	pages    the contents: that of slot s at offset s*4096. Sparse
//	table    which page of which process has which slot. It comes into being when the store is sealed
//	present  a bit a slot: whether its content is there. Only of a pod that was resumed before all had arrived
//	gone     a bit an entry of the table: whether the page isn't owed to the pod any more
//	view-N   the same for a process that was forked since, or has moved its mappings
//	wiped    the entries that children don't inherit, if there are any
//	boot     in which boot of the host it was lent to a restore, if it was
//
// A Store is what receives. Its table is in memory and dies with it: a store that isn't sealed can only be removed. A Sealed
// is a store that is complete; any number of processes may have it open, and it survives them, though not the host if it is
// on a tmpfs. All files are in the byte order of the host, which they never leave.
package store
