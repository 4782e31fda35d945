// Package store holds the pages that the target of a move has received, until the restored pod has them.
//
// A store is a directory on a tmpfs or on disk:
//
//	pages    page contents, with slot s at offset s*4096; sparse
//	table    the slot of each page of each process; created when the store is sealed
//	present  one bit per slot, set if its content has arrived; only for post-copy
//	gone     one bit per table entry, set if the pod no longer needs the page
//	view-N   the same for a process that has since been forked or has remapped memory
//	wiped    the entries that children don't inherit, if any
//	boot     the host's boot ID when the store was last used for a restore, if it was
//
// A Store receives pages. Its table is in memory, so an unsealed store whose process has exited can only be removed. A Sealed
// is a finished store. Any number of processes may open it, and it outlives them; on a tmpfs it does not survive a reboot. The
// files never leave the host and use its byte order.
package store
