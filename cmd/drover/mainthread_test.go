package main

import (
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestNoGoroutineEndsWithTheMainThread(t *testing.T) {
	for range 1000 {
		thread := make(chan int)
		go func() {
			runtime.LockOSThread()
			thread <- unix.Gettid()
		}()
		require.NotEqual(t, os.Getpid(), <-thread)
	}
}
