// Package server answers on a node's listeners: the control API on the local socket and in the mesh, and the requests of peers.
//
// It may import the folders up to placement, in the order of docs/ARCHITECTURE.md.
package server
