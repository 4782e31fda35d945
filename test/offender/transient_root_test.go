//go:build root

package offender

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/preflight"
)

// scanWith scans a pod. Each scan calls before with its number, and then reads the descriptors of the process pid.
func scanWith(t *testing.T, pid int, target preflight.Target, before func(scan int)) preflight.Report {
	t.Helper()
	scans := 0
	target.Landlocked = func(tid int) bool {
		if tid == pid {
			scans++
			before(scans)
		}
		return false
	}
	report, err := preflight.Scan(limited(t), target)
	require.NoError(t, err)
	return report
}

func beginListing(path string) error {
	dir, err := unix.Open(path, unix.O_DIRECTORY, 0)
	_, err2 := unix.Getdents(dir, make([]byte, 64))
	return errors.Join(err, err2)
}

// busy is in the middle of a listing, and has not yet read that a lock file was removed. undoOnSignal ends both.
func busy() error {
	_, err := unix.Open("/lock", unix.O_CREAT, 0o600)
	queue, err2 := unix.InotifyInit1(0)
	_, err3 := unix.InotifyAddWatch(queue, "/lock", unix.IN_ATTRIB)
	return errors.Join(err, err2, err3, beginListing("/"), os.Remove("/lock"))
}

func TestWorkThatEndsDuringTheScanIsNoFinding(t *testing.T) {
	t.Parallel()
	p := newPod(t)
	c := p.run(t, "app", "busy", options{emptyRoot: true})
	stuck := p.look(t)
	require.Len(t, stuck.Warnings, 2)
	require.NotNil(t, find(stuck.Refusals, "whose path can't be found"))

	report := scanWith(t, c.init, p.target(), func(scan int) {
		if scan == 2 {
			require.NoError(t, unix.Kill(c.init, unix.SIGUSR2))
			eventually(t, "it finishes", func() bool { return exists(c.disk + "/upper/undone") })
		}
	})
	assert.Empty(t, report.Warnings)
	assert.Empty(t, report.Refusals)
}

// walker is in the middle of listing /0.
func walker() error {
	return errors.Join(os.MkdirAll("/0/a", 0o700), os.Mkdir("/0/b", 0o700), beginListing("/0"))
}

func TestAWalkThroughDirectoriesIsAWarning(t *testing.T) {
	t.Parallel()
	p := newPod(t)
	c := p.run(t, "app", "walker", options{emptyRoot: true})
	dir := func(n int) string { return fmt.Sprintf("/proc/%d/root/%d", c.init, n) }
	report := scanWith(t, c.init, p.target(), func(scan int) {
		require.NoError(t, os.Rename(dir(scan-1), dir(scan))) // each scan finds another path
	})
	assert.Regexp(t, "listing the directory /3,", report.Warnings)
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
	report := scanWith(t, c.init, target, func(scan int) { scans = scan })
	assert.Regexp(t, "listing the directory /,", report.Warnings)
	assert.Equal(t, 1, scans)
}
