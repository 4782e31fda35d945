// Package sleep ends the processes of idle pods, and brings them back on demand with their memory and connections.
//
// It may import the folders up to pods, in the order of docs/ARCHITECTURE.md.
package sleep
