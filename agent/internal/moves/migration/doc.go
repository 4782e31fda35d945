// Package migration starts, follows and cancels the moves away from this node, and recovers them after an agent restart.
package migration
