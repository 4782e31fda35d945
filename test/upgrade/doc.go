// Package upgrade tests that today's code works with a release: it opens the data that the release stored, and it
// shares a mesh with the release's agents. See docs/develop/compatibility.md.
package upgrade
