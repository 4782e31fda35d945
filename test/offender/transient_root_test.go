//go:build root

package offender

import (
	"errors"
	"os"
	"os/signal"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/preflight"
)

func beginListing() (dir int, err error) {
	if dir, err = unix.Open("/", unix.O_DIRECTORY, 0); err == nil {
		_, err = unix.Getdents(dir, make([]byte, 64))
	}
	return dir, err
}

// busy is in the middle of a listing, and has not yet read that a lock file was removed. It finishes both on SIGUSR1.
func busy() error {
	lock, err := unix.Open("/lock", unix.O_CREAT, 0o600)
	queue, err2 := unix.InotifyInit1(0)
	_, err3 := unix.InotifyAddWatch(queue, "/lock", unix.IN_ATTRIB)
	dir, err4 := beginListing()
	finish := make(chan os.Signal, 1)
	signal.Notify(finish, unix.SIGUSR1)
	go func() {
		<-finish
		if errors.Join(unix.Close(queue), unix.Close(dir), unix.Close(lock)) == nil {
			_ = os.WriteFile("/finished", nil, 0o600) // the test fails without it
		}
	}()
	return errors.Join(err, err2, err3, err4, os.Remove("/lock"))
}

func TestWorkThatEndsDuringTheScanIsNoFinding(t *testing.T) {
	t.Parallel()
	p := newPod(t)
	c := p.run(t, "app", "busy", options{emptyRoot: true})
	stuck := p.look(t)
	require.Len(t, stuck.Warnings, 2)
	require.NotNil(t, find(stuck.Refusals, "whose path can't be found"))

	target, scans := p.target(), 0
	target.Landlocked = func(tid int) bool { // each scan calls it before it reads the descriptors
		if tid == c.init {
			if scans++; scans == 2 {
				require.NoError(t, unix.Kill(c.init, unix.SIGUSR1))
				eventually(t, "it finishes", func() bool { return exists(c.disk + "/upper/finished") })
			}
		}
		return false
	}
	report, err := preflight.Scan(limited(t), target)
	require.NoError(t, err)
	assert.Empty(t, report.Warnings)
	assert.Empty(t, report.Refusals)
}

// formerWatcher has removed its last watch, and never reads the IN_IGNORED for it. Dovecot does that after IDLE.
func formerWatcher() error {
	queue, err := unix.InotifyInit1(0)
	watch, err2 := unix.InotifyAddWatch(queue, "/", unix.IN_CREATE)
	_, err3 := unix.InotifyRmWatch(queue, uint32(watch))
	return errors.Join(err, err2, err3)
}

func TestEventsOfRemovedWatchesAreOnlyANote(t *testing.T) {
	t.Parallel()
	p := newPod(t)
	p.run(t, "app", "former watcher", options{emptyRoot: true})
	report := p.look(t)
	assert.Empty(t, report.Warnings)
	assert.Regexp(t, "unread inotify events", report.Notes)
}

func TestAStandbysScanDoesNotWaitForWarnings(t *testing.T) {
	t.Parallel()
	p := newPod(t)
	c := p.run(t, "app", "listing", options{emptyRoot: true})
	target, scans := p.target(), 0
	target.WarnAtOnce = true
	target.Landlocked = func(tid int) bool {
		if tid == c.init {
			scans++
		}
		return false
	}
	report, err := preflight.Scan(limited(t), target)
	require.NoError(t, err)
	assert.Regexp(t, "listing the directory /,", report.Warnings)
	assert.Equal(t, 1, scans)
}
