// Package restore restores a pod from CRIU images, and starts as much of that as it can before the freeze.
package restore
