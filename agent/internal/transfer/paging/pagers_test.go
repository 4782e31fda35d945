package paging

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/pager/fill"
)

func TestKilledPagerIsReported(t *testing.T) {
	dir, err := os.MkdirTemp("", "pagers") // short enough for a socket's path
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	lost := make(chan string, 2)
	p := &Pagers{
		root: dir, log: slog.New(slog.DiscardHandler), wake: make(chan struct{}, 1), fetchers: map[string]*fetcher{},
	}
	onLost := func(_ context.Context, uid string, why error) error {
		if !errors.Is(why, fill.ErrLost) {
			t.Error(why)
		}
		lost <- uid
		return nil
	}
	agenttest.DeadPager(t, p.Dir("u-1"))
	agenttest.DeadPager(t, p.Dir("u-2")) // from before a reboot
	require.NoError(t, os.WriteFile(filepath.Join(p.Dir("u-2"), "boot"), []byte("an earlier one"), 0o600))
	var running sync.WaitGroup
	running.Go(func() { p.Run(ctx, onLost) })
	require.Equal(t, "u-1", <-lost)
	require.EventuallyWithT(t, func(c *assert.CollectT) { assert.NoDirExists(c, p.Dir("u-2")) }, time.Minute, 10*time.Millisecond)
	cancel()
	running.Wait()
	require.Empty(t, lost)
}

func TestCanceledPagerIsNotReported(t *testing.T) {
	dir, err := os.MkdirTemp("", "pagers")
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	p := &Pagers{
		root: dir, log: slog.New(slog.DiscardHandler), fetchers: map[string]*fetcher{},
	}
	onLost := func(_ context.Context, uid string, why error) error {
		t.Errorf("%s was reported as lost: %v", uid, why)
		return nil
	}
	require.NoError(t, os.MkdirAll(p.Dir("u-1"), 0o700))
	l, err := net.ListenUnix("unixpacket", &net.UnixAddr{Net: "unixpacket", Name: filepath.Join(p.Dir("u-1"), "pager.sock")})
	require.NoError(t, err)
	go func() { // a fake pager: reports that it is busy, and exits when asked to wait
		defer l.Close()
		for request := make([]byte, 1000); ; {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			n, err := conn.Read(request)
			if err == nil && bytes.Contains(request[:n], []byte("wait")) {
				_ = l.Close() // removes the socket
				_ = conn.Close()
				return
			}
			_, _ = conn.Write([]byte("{}"))
			_ = conn.Close()
		}
	}()
	p.await(t.Context(), "u-1", onLost)
}

func TestDrainSucceedsIfAnotherCallerHasRemovedTheStore(t *testing.T) {
	dir, err := os.MkdirTemp("", "pagers")
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	p := &Pagers{root: dir}
	require.NoError(t, os.MkdirAll(p.Dir("u-1"), 0o700))
	l, err := net.ListenUnix("unixpacket", &net.UnixAddr{Net: "unixpacket", Name: filepath.Join(p.Dir("u-1"), "pager.sock")})
	require.NoError(t, err)
	go func() { // a fake pager: reports that it is busy, and is gone with its store before the next request
		if conn, err := l.Accept(); err == nil {
			_, _ = conn.Read(make([]byte, 1000))
			_ = errors.Join(l.Close(), os.RemoveAll(p.Dir("u-1")))
			_, _ = conn.Write([]byte("{}"))
			_ = conn.Close()
		}
	}()
	require.NoError(t, p.Drain(t.Context(), "u-1"))
}
