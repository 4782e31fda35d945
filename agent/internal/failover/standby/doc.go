// Package standby replicates pods to other nodes on a schedule, and receives the standbys of other nodes.
package standby
