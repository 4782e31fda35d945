// Package fill serves page faults after a restore. It implements `drover pager`, a separate process that resolves the faults of
// a moved pod from the move's page store and fills in the remaining pages in the background.
//
// CRIU's lazy restore registers the private anonymous memory of each process with a userfaultfd. It passes the descriptor to
// the pager, which listens on lazy-pages.socket in CRIU's work directory (criu/uffd.c). A process that touches a missing page
// blocks in the kernel until the pager provides it. When the pod discards or remaps memory, or forks, the kernel reports an
// event and blocks the caller until the event is read. The pager must never close a userfaultfd too early, because the kernel
// would then silently supply zeros for every missing page. Any other delay is safe.
//
// # Surviving a crash
//
// The watchdog (Keeper in [Progress]) is a process that shares the pager's descriptor table (clone(2), CLONE_FILES). It waits
// for the pager to exit and then starts a new one, which inherits all descriptors across exec. There is no handover in which a
// descriptor could be lost. This includes a child's userfaultfd, which the kernel creates while a fork event is read.
//
// The kernel writes each event directly into shared memory that the next pager maps, so an unhandled event is never lost. The
// state of each process's pages is in the store's files. Every operation is idempotent. A new pager replays the last event and
// then wakes all blocked threads; those that still miss a page fault again.
//
// If the watchdog dies, the pager starts a new one. The pod need not be frozen while there is no pager: a thread that needs a
// page blocks as long as the userfaultfd is open, and the others keep running. The descriptors close only if both processes die
// within a few milliseconds. Wait and Progress then return ErrLost, and the pod must be failed because its memory cannot be
// trusted.
package fill
