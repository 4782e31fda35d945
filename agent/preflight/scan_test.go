package preflight

import (
	"encoding/binary"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

func TestTransientFindingsAreNotRefusals(t *testing.T) {
	c := &container{Container: Container{Name: "app"}}
	p, q := &process{container: c, pid: 100, nsPID: 1, name: "a"}, &process{container: c, pid: 101, nsPID: 2, name: "b"}
	sc := &scanner{}
	see := func(what func(*scanner)) {
		next := &scanner{}
		what(next)
		carryCounts(next.findings, sc.findings)
		sc = next
	}
	stays := func(sc *scanner) { sc.refuseIfPersistent(p, "fix", "it stays") }
	see(func(sc *scanner) { stays(sc); sc.refuseIfSame(q, "first", "fix", "it changes") })
	see(func(sc *scanner) { stays(sc); sc.refuseIfSame(q, "second", "fix", "it changes") })
	require.True(t, sc.findings[0].unconfirmed(), "seen twice")
	see(func(sc *scanner) {
		sc.refuseIfSame(q, "third", "fix", "it changes")
		stays(sc)
		sc.refuse(q, "fix", "it is so")
	})
	assert.True(t, sc.findings[0].unconfirmed(), "another one each time")
	assert.False(t, sc.findings[1].unconfirmed(), "seen three times")
	assert.False(t, sc.findings[2].unconfirmed(), "it can't pass")
	see(func(*scanner) {})
	see(stays)
	assert.True(t, sc.findings[0].unconfirmed(), "it was away meanwhile")
}

func TestOnlyConnectionsThatPersistAreUses(t *testing.T) {
	see := func(kept preserve.Set, connections ...string) *scanner {
		sc := &scanner{kept: kept, uses: map[preserve.Kind][]*process{}}
		for _, c := range connections {
			sc.reliesIfSame(&process{}, c, preserve.SidecarSockets)
		}
		return sc
	}
	sc := see(nil, "gone")
	for _, other := range []string{"gone", "new", "new"} {
		before := sc.passing
		sc = see(nil, "stays", other)
		sc.carryUses(before)
	}
	require.Empty(t, sc.uses)
	require.False(t, sc.passing[0].unconfirmed(), "it need not be in the first scan")
	require.True(t, sc.passing[1].unconfirmed())

	sc = see(preserve.Set{preserve.SidecarSockets}, "new")
	require.Empty(t, sc.passing, "both ends keep it, so no further scan is needed")
	require.Len(t, sc.uses, 1)
}

func TestOnlyARecentTimeWaitIsAConnectionWithinThePod(t *testing.T) {
	for left, want := range map[uint32]bool{59_900: true, 50_000: false} {
		msg := make([]byte, 72)
		msg[0], msg[1], msg[8], msg[24] = unix.AF_INET, tcpTimeWait, 127, 127
		binary.NativeEndian.PutUint32(msg[52:], left)
		s, err := parseInet(msg)
		require.NoError(t, err)
		require.Equal(t, want, s.internal, "%d ms left", left)
	}
}

func TestRefusalsMergeProcesses(t *testing.T) {
	app, db := &container{Container: Container{Name: "app"}}, &container{Container: Container{Name: "db"}}
	sc := &scanner{}
	for i := range 3 {
		p := &process{container: app, pid: 100 + i, nsPID: 1 + i, name: "nginx"}
		sc.refuse(p, "fix", "it uses io_uring")
		sc.refuse(p, "fix", "it uses io_uring") // a second ring
	}
	sc.refuse(&process{container: db, pid: 200, nsPID: 7, name: "redis-server"}, "fix", "it uses io_uring")
	sc.refuseContainer(app, "fix", "it has an extra mount")
	got := refusals(sc.findings)
	assert.Equal(t, []Refusal{
		{Container: "app", Process: "nginx", PID: 1, HostPID: 100, Others: []int{2, 3}, Reason: "it uses io_uring", Cure: "fix"},
		{Container: "db", Process: "redis-server", PID: 7, HostPID: 200, Reason: "it uses io_uring", Cure: "fix"},
		{Container: "app", Reason: "it has an extra mount", Cure: "fix"},
	}, got)
	assert.Equal(t, "nginx (pid 1 and 2 more)", got[0].Who())
	assert.Equal(t, "redis-server (pid 7)", got[1].Who())
	assert.Equal(t, "app", got[2].Who())
}

// A scan fails if the pod's init process or its cgroup is gone.
func TestScanOfNothing(t *testing.T) {
	_, err := Scan(t.Context(), Target{Containers: []Container{{Name: "app", Init: 1 << 22, Cgroups: []string{t.TempDir()}}}})
	require.ErrorContains(t, err, "container app: its init process")
	_, err = Scan(t.Context(), Target{Containers: []Container{{Name: "app", Init: os.Getpid(), Cgroups: []string{"/no/such/cgroup"}}}})
	require.ErrorContains(t, err, "/no/such/cgroup")
	report, err := Scan(t.Context(), Target{})
	require.NoError(t, err, "a pod without containers")
	require.Empty(t, report.Refusals)
}

func TestASlowDiskIsNotARefusal(t *testing.T) {
	p, sc := &process{container: &container{}}, &scanner{}
	for scans := 1; scans <= patientConfirmations; scans++ {
		next := &scanner{}
		next.refuseIfStuck(p, "one wait", "fix", "it sleeps")
		carryCounts(next.findings, sc.findings)
		sc = next
		require.Equal(t, time.Duration(scans)*pause < 5*time.Second, sc.findings[0].unconfirmed())
	}
}

func TestAWatchWithoutAPathMustPersist(t *testing.T) {
	for searchedAll, reason := range map[bool]string{true: "can't be found (inode 7)", false: "the first 2000000 files of the container (inode 7)"} {
		sc := &scanner{}
		sc.refusePathless(watch{process: &process{}, by: "inotify", node: node{ino: 7}}, searchedAll)
		require.Contains(t, sc.findings[0].reason, reason)
		require.True(t, sc.findings[0].unconfirmed(), reason)
	}
}
