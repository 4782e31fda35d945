// Package sys holds small packages over Linux and systemd. None of them knows what a pod is.
//
// It may import no other folder.
package sys
