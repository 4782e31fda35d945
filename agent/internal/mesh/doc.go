// Package mesh connects a node to the others: gossip, transport and Raft. Its packages read and change the committed state
// (cluster, offline), carry requests between agents (peer, frame), and decide who may connect and ask (enroll, authz, audit).
//
// It may import the folders up to feature, in the order of docs/ARCHITECTURE.md.
package mesh
