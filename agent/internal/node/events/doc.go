// Package events keeps a node's bounded log of events and finished moves. Package history shares it with the mesh.
//
// The records are in one file, and only a small index is in memory. Adding a record does no I/O: a background goroutine appends
// it to the file a moment later, and rewrites the file when enough of it is obsolete.
package events
