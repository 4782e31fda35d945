// Package custody decides which pods may run on this node (ownership, fencing), keeps the data of those that don't (replica,
// copies), and removes a pod safely (teardown).
//
// It may import the folders up to drills, in the order of docs/ARCHITECTURE.md.
package custody
