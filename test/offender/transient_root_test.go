//go:build root

package offender

import (
	"errors"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/preflight"
)

func beginListing() error {
	dir, err := unix.Open("/", unix.O_DIRECTORY, 0)
	_, err2 := unix.Getdents(dir, make([]byte, 64))
	return errors.Join(err, err2)
}

// busy is in the middle of a listing, and has not yet read that a lock file was removed. undoOnSignal ends both.
func busy() error {
	_, err := unix.Open("/lock", unix.O_CREAT, 0o600)
	queue, err2 := unix.InotifyInit1(0)
	_, err3 := unix.InotifyAddWatch(queue, "/lock", unix.IN_ATTRIB)
	return errors.Join(err, err2, err3, beginListing(), os.Remove("/lock"))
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
				require.NoError(t, unix.Kill(c.init, unix.SIGUSR2))
				eventually(t, "it finishes", func() bool { return exists(c.disk + "/upper/undone") })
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
