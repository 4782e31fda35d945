// Package history answers what has happened in the whole mesh, without using Raft.
//
// Each node sends its own records to every server, so they outlive the node. Each server also derives events from the commands
// that it applies. A query merges the logs of the servers. Records about one fact have the same id on all of them, so the fact
// appears once.
package history
