// Package enroll issues, renews and revokes the certificates of nodes.
package enroll
