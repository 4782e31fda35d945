//go:build root

package criu

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// images dumps a site's pod with its egress blocked, and returns the image directory.
func (s *site) images(t testing.TB) string {
	t.Helper()
	o := s.dump(t)
	d, err := StartDump(limited(t), o)
	require.NoError(t, err)
	require.NoError(t, o.Freezer.Freeze(limited(t)))
	require.NoError(t, d.Run(limited(t), s.mute, s.pack))
	if s.lazy {
		most := int64(podMemory / 4) // bytes of an image
		if !s.apart {
			most += podShared
		}
		pages, err := filepath.Glob(filepath.Join(o.Images, "pages-*.img"))
		require.NoError(t, err)
		require.NotEmpty(t, pages)
		for _, p := range pages {
			file, err := os.Stat(p)
			require.NoError(t, err)
			require.Less(t, file.Size(), most, "memory in %s", p)
		}
	}
	return o.Images
}

// takeOver restores the pod here, kills the copy at its former site, and queries it on the client's connection.
func (s *site) takeOver(t *testing.T, from *site, o RestoreOptions, c *client) {
	t.Helper()
	r, err := StartRestore(limited(t), o)
	require.NoError(t, err)
	require.NoError(t, r.Restored(limited(t)))
	from.end(t)
	s.attract(t)
	require.NoError(t, r.Resume(limited(t)))
	c.ask(t)
}

func TestPodMovesBackAndForth(t *testing.T) {
	ways(t, func(t *testing.T, from, to *site) {
		c := from.start(t)
		for range 4 {
			c.ask(t)
			began := time.Now()
			images := from.images(t)
			dumped := time.Since(began)
			o := to.prepare(t, from, images)
			began = time.Now()
			r, err := StartRestore(limited(t), o)
			require.NoError(t, err)
			require.NoError(t, r.Restored(limited(t)))
			restored := time.Since(began)
			from.end(t)
			to.attract(t)
			began = time.Now()
			require.NoError(t, r.Resume(limited(t)))
			resumed := time.Since(began)
			c.ask(t)
			to.complete(t)
			shared, err := os.ReadFile(to.dir + "/shm/shared")
			require.NoError(t, err)
			require.Equal(t, "shared memory", string(shared))
			t.Logf("dump %v, restore %v, resume %v", dumped, restored, resumed)
			from, to = to, from
		}
	})
}

func TestThawBringsTheFrozenCopyBack(t *testing.T) {
	ways(t, func(t *testing.T, s, _ *site) {
		c := s.start(t)
		for range 3 { // a pod may be dumped again after an abort
			s.images(t)
			frozen, err := s.freezer().Frozen()
			require.NoError(t, err)
			require.True(t, frozen)
			c.silent(t)
			s.unmute(t)
			require.NoError(t, s.freezer().thaw())
			c.ask(t)
		}
	})
}

func TestDumpStepsThatFailLeaveThePodFrozenAndWhole(t *testing.T) {
	ways(t, func(t *testing.T, s, _ *site) {
		c := s.start(t)
		fail := func() error { return errStop }
		cancelled, cancel := context.WithCancel(context.Background())
		cancel()
		for name, run := range map[string]func(*Dump) error{
			"network-lock": func(d *Dump) error { return d.Run(limited(t), fail, nil) },
			"post-dump":    func(d *Dump) error { return d.Run(limited(t), nil, fail) },
			"cancelled":    func(d *Dump) error { return d.Run(cancelled, nil, nil) },
			"CRIU killed": func(d *Dump) error { // while it has seized the processes, which then run until Run freezes them again
				return d.Run(limited(t), d.criu.cmd.Process.Kill, nil)
			},
			"cancelled meanwhile": func(d *Dump) error {
				cancelled := make(chan error)
				err := d.Run(limited(t), func() error {
					go func() { cancelled <- d.Cancel() }()
					return nil
				}, func() error {
					<-limited(t).Done() // CRIU disconnects before that
					return nil
				})
				require.NoError(t, <-cancelled)
				return err
			},
			"never run": func(d *Dump) error { require.NoError(t, d.Cancel()); return errStop },
		} {
			t.Run(name, func(t *testing.T) {
				o := s.dump(t)
				d, err := StartDump(limited(t), o)
				require.NoError(t, err)
				require.NoError(t, o.Freezer.Freeze(limited(t)))
				require.Error(t, run(d))
				frozen, err := o.Freezer.Frozen()
				require.NoError(t, err)
				require.True(t, frozen)
				require.NoError(t, s.freezer().thaw())
				c.ask(t)
			})
		}
		t.Run("not frozen", func(t *testing.T) {
			d, err := StartDump(limited(t), s.dump(t))
			require.NoError(t, err)
			c.ask(t) // CRIU waits, and the pod runs
			require.ErrorContains(t, d.Run(limited(t), nil, nil), "not frozen")
			c.ask(t)
		})
	})
}

func TestDumpNamesTheCause(t *testing.T) {
	ways(t, func(t *testing.T, s, _ *site) {
		c := s.start(t)
		shell(t, "ip netns exec %s sh -c 'echo 1 >/proc/sys/net/mptcp/enabled'", s.netns()) // not every kernel's default
		c.tell(t, "mptcp\n")
		o := s.dump(t)
		d, err := StartDump(limited(t), o)
		require.NoError(t, err)
		require.NoError(t, o.Freezer.Freeze(limited(t)))
		err = d.Run(limited(t), nil, nil)
		require.ErrorContains(t, err, "proto 262")
		require.NoError(t, s.freezer().thaw())
		c.ask(t)
	})
}

func TestTheClientLeavesNothingInFlight(t *testing.T) {
	s, _ := newSites(t)
	c := s.start(t)
	for range 20 { // a new connection acknowledges its first 16 segments at once
		c.ask(t)
	}
	for range 5 {
		c.ask(t)
		queues := strings.Fields(shell(t, "ss -N %s -Htn state established dst %s", s.netns(), clientAddress))
		require.Equal(t, []string{"0", "0"}, queues[:2])
	}
}
