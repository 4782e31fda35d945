// Package cluster connects the agent to the mesh's committed state: registration, proposals, membership and placement.
package cluster
