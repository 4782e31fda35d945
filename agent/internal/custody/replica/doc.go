// Package replica keeps replicas of the files and memory of other nodes' pods, and updates them from their standbys.
package replica
