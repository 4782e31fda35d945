// Package measure finds what pods use (usage) and whom they talk to (traffic), and collects that from all nodes for the scheduler
// (topology).
//
// It may import the folders up to trust, in the order of docs/ARCHITECTURE.md.
package measure
