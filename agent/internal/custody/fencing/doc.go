// Package fencing lets pods with a failover policy run only while this node holds a lease.
package fencing
