// Package network keeps routes and tunnels in line with the committed state, and delivers the packets held during a move.
package network
