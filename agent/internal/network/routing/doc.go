// Package routing reconciles routes and tunnels with the committed state, and delivers the packets buffered during a move.
package routing
