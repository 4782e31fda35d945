package pager

// Scan describes the changes in a pod's memory since the previous scan. Runs are unordered. A page appears at most once across
// Written and Freed.
type Scan struct {
	// Ended lists the spaces that are gone with all their pages. Apply it first: a new space with the same name, for example
	// after exec, appears in Written.
	Ended   []Space
	Freed   []Run // pages that are now absent or zero again
	Written []Run // pages that may have been written; in the first scan, all present pages
	Present int   // number of present pages, written or not
	Guessed int   // number of untracked pages in Written; only their content shows whether they changed
	Exact   bool  // Guessed is 0: Written holds only pages that the kernel saw written
}
