//go:build root

package criu

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	core "github.com/checkpoint-restore/go-criu/v8/crit/images/criu-core"
	host "github.com/checkpoint-restore/go-criu/v8/crit/images/inventory"
	"github.com/stretchr/testify/require"
)

func TestEveryThreadIsJudgedBeforeTheRestore(t *testing.T) {
	from, to := newSites(t)
	c := from.start(t)
	status := shell(t, "cat /proc/$(head -n 1 %s/cgroup.procs)/status", string(from.freezer()))
	o := to.prepare(t, from, from.images(t))

	refusal := errors.New("too weak")
	o.Confine = func(Confinement) (string, error) { return "", refusal }
	_, err := StartRestore(limited(t), o)
	require.ErrorIs(t, err, refusal)
	to.clean(t)

	var threads []Confinement
	o.Confine = func(thread Confinement) (string, error) { threads = append(threads, thread); return "", nil }
	to.takeOver(t, from, o, c)
	images, err := filepath.Glob(filepath.Join(o.Images, threadPrefix+"*"))
	require.NoError(t, err)
	require.Len(t, threads, len(images))
	for _, thread := range threads {
		require.Contains(t, status, fmt.Sprintf("CapBnd:\t%016x\n", thread.Capabilities))
		require.False(t, thread.Seccomp || thread.NoNewPrivileges)
	}
}

// A thread that had no label gets one, and does not run if CRIU cannot apply it.
func TestThreadsGetTheirLabelInTheImages(t *testing.T) {
	from, to := newSites(t)
	from.start(t)
	o := to.prepare(t, from, from.images(t))
	const label = "a-profile-that-no-host-has"
	o.Confine = func(Confinement) (string, error) { return label, nil }
	r, err := StartRestore(limited(t), o)
	require.NoError(t, err)
	require.NoError(t, changeImages(o.Images, threadPrefix, &core.CoreEntry{}, func(c *core.CoreEntry) edit {
		require.Equal(t, label, c.GetThreadCore().GetCreds().GetLsmProfile())
		return kept
	}))
	require.NoError(t, changeImage(filepath.Join(o.Images, inventory), &host.InventoryEntry{}, func(i *host.InventoryEntry) edit {
		require.Equal(t, host.Lsmtype_APPARMOR, i.GetLsmtype())
		return kept
	}))
	if err = r.Restored(limited(t)); err == nil { // with AppArmor, the kernel refuses the label only now
		err = r.Resume(limited(t))
	}
	require.ErrorContains(t, err, "lsm")
	require.NoError(t, r.Cancel(limited(t)))
}
