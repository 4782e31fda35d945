package criu

import (
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Go's scheduler sends signals, and poll(2) then fails even without a timeout.
func TestSignalIsNotTakenForTheEndOfCRIU(t *testing.T) {
	reader, writer, err := os.Pipe()
	require.NoError(t, err)
	defer writer.Close()
	y := &Ready{answer: int(writer.Fd()), begun: true}

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	thread := unix.Gettid()
	var sent atomic.Int32
	var sender sync.WaitGroup
	defer sender.Wait()
	const signals = 20000
	sender.Go(func() {
		for ; sent.Load() < signals; sent.Add(1) {
			_ = unix.Tgkill(os.Getpid(), thread, unix.SIGURG)
		}
	})
	for sent.Load() < signals {
		require.True(t, y.Waits())
	}
	require.NoError(t, reader.Close())
	require.False(t, y.Waits())
}
