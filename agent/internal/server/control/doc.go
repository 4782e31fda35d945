// Package control implements the control API on top of the agent's other packages.
package control
