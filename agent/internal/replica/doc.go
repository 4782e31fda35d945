// Package replica keeps the files and memory of other nodes' pods, as their standbys deliver them.
package replica
