// Package nodetest gives tests a node with real stores in a temporary directory.
package nodetest
