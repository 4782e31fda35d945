// Package network keeps a node's network in line with the committed state: routes and held packets (routing), tracked connections
// (flows), probes of the overlay (echo), names, Services, NetworkPolicy, and the announcement of addresses (bgp, neighbor).
//
// It may import the folders up to transfer, in the order of docs/ARCHITECTURE.md.
package network
