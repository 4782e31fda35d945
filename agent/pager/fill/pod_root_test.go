//go:build root

package fill

import (
	"bufio"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/test/isolation"
)

// within is the timeout of every wait in the tests.
const within = time.Minute

var victimSpace = pager.Space{Container: "app", Pid: victimPid}

// victim is the test's handle on the process whose memory is missing.
type victim struct {
	t     *testing.T
	cmd   *exec.Cmd
	in    io.WriteCloser
	out   *bufio.Scanner
	base  uint64
	pages int
}

func startVictim(t *testing.T, kind string, pages int) *victim {
	t.Helper()
	v := &victim{t: t, pages: pages, cmd: exec.Command("/proc/self/exe", kind, strconv.Itoa(pages))}
	v.cmd.Env, v.cmd.Stderr = append(os.Environ(), isolation.Environ("victim")), os.Stderr
	var err error
	v.in, err = v.cmd.StdinPipe()
	require.NoError(t, err)
	out, err := v.cmd.StdoutPipe()
	require.NoError(t, err)
	v.out = bufio.NewScanner(out)
	require.NoError(t, v.cmd.Start())
	t.Cleanup(func() { _ = v.cmd.Process.Kill() })
	v.base, err = strconv.ParseUint(v.line(), 10, 64)
	require.NoError(t, err)
	return v
}

func (v *victim) line() string {
	v.t.Helper()
	require.True(v.t, v.out.Scan(), "the process says no more")
	return v.out.Text()
}

// restore hands its memory to the pager.
func (v *victim) restore(work string) {
	v.t.Helper()
	_, err := io.WriteString(v.in, work+"\n")
	require.NoError(v.t, err)
	require.Equal(v.t, "restored", v.line())
}

// end makes the victim check all its memory, and returns its output.
func (v *victim) end() []string {
	v.t.Helper()
	require.NoError(v.t, v.in.Close())
	var said []string
	for v.out.Scan() {
		said = append(said, v.out.Text())
	}
	require.NoError(v.t, v.cmd.Wait(), strings.Join(said, "\n"))
	require.Equal(v.t, "right", said[len(said)-1], strings.Join(said, "\n"))
	return said
}

// setting is a store and a work directory.
type setting struct{ dir, work string }

// newSetting creates the store for a process of the given size. Pages from index absent on are listed without content.
func newSetting(t *testing.T, base uint64, pages, absent int) setting {
	t.Helper()
	at, err := os.MkdirTemp("/run", "fill")
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(at) })
	return newSettingAt(t, at, base, pages, absent)
}

// newSettingAt is like newSetting in an existing directory.
func newSettingAt(t *testing.T, at string, base uint64, pages, absent int) setting {
	t.Helper()
	set := setting{filepath.Join(at, "store"), filepath.Join(at, "work")}
	require.NoError(t, os.Mkdir(set.work, 0o700))
	s, err := store.Create(set.dir, 0)
	require.NoError(t, err)
	defer s.Close()
	near, far := net.Pipe()
	received := make(chan error, 1)
	go func() { received <- s.Receive(context.Background(), far) }()
	e, err := batch.NewEncoder(near, batch.EncoderOptions{Seed: 1})
	require.NoError(t, err)
	hasher := batch.NewHasher(1)
	var sum batch.Sum
	slot := pager.Slot(1)
	add := func(addr uint64, there bool, tags ...uint64) {
		run := pager.Run{Space: victimSpace, Start: addr, Pages: len(tags)}
		var all []byte
		for i, tag := range tags {
			hash := batch.Missing()
			if there {
				all = append(all, content(tag)...)
				hash = hasher.Page(content(tag))
			}
			sum.Add(hasher, hasher.Space(victimSpace), addr+uint64(i)*pager.PageSize, hash)
		}
		if there {
			require.NoError(t, e.Pages(run, slot, all))
		} else {
			require.NoError(t, e.Absent(run, slot))
		}
		slot += pager.Slot(len(tags))
	}
	for i := 0; i < pages; {
		first, tags := i, []uint64(nil)
		for ; i < pages && tagOf(i) != 0 && (first < absent) == (i < absent); i++ {
			tags = append(tags, tagOf(i))
		}
		if len(tags) == 0 {
			i++
			continue
		}
		add(base+uint64(first)*pager.PageSize, first < absent, tags...)
	}
	add(1<<30, true, 1<<40) // the store also holds pages that aren't lazy
	require.NoError(t, e.Sum(sum))
	require.NoError(t, e.Flush())
	require.NoError(t, near.Close())
	require.NoError(t, <-received)
	require.NoError(t, s.Seal(sum))
	return set
}

// startPager starts a pager and stops it when the test ends.
func startPager(t *testing.T, set setting, flags ...string) *Pager {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	command := append([]string{"/usr/bin/env", isolation.Environ("pager"), self}, flags...)
	p, err := Start(ctx, set.dir, []Container{{Name: victimSpace.Container, Work: set.work}}, command...)
	require.NoError(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			log, _ := os.ReadFile(filepath.Join(set.dir, logName))
			t.Logf("the pager's log: %s", log)
		}
		ctx, cancel := context.WithTimeout(context.Background(), within)
		defer cancel()
		require.NoError(t, p.Cancel(ctx))
	})
	return p
}

func progress(t *testing.T, p *Pager) Progress {
	t.Helper()
	g, err := p.Progress(t.Context())
	require.NoError(t, err)
	require.Empty(t, g.Failed)
	return g
}

func wait(t *testing.T, p *Pager) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	require.NoError(t, p.Wait(ctx))
}

// nap sleeps for d.
func nap(d time.Duration) {
	t := unix.NsecToTimespec(int64(d))
	_ = unix.Nanosleep(&t, nil)
}

// moment returns a random duration below most.
func moment(most time.Duration) time.Duration { return time.Duration(rand.Int64N(int64(most))) }
