// Package thread runs code that changes the state of its operating system thread.
package thread

import (
	"fmt"
	"runtime"

	"golang.org/x/sys/unix"
)

// Disposable runs do on a thread that exits afterwards.
func Disposable(do func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()              // not unlocked, so that the thread exits with the goroutine
		if unix.Gettid() == unix.Getpid() { // the main thread never exits, and /proc/self shows its namespaces
			defer runtime.UnlockOSThread()
			done <- Disposable(do)
			return
		}
		done <- do()
	}()
	return <-done
}

// InNetwork runs do in the network namespace with that descriptor. /proc/sys/net and /proc/thread-self/net then show that namespace.
func InNetwork(netns int, do func() error) error {
	return Disposable(func() error {
		if err := unix.Setns(netns, unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("entering a network namespace: %w", err)
		}
		return do()
	})
}
