//go:build root

package conntrack

import (
	"net/netip"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestBothWaysOfListingFindTheFlowsOfAnAddress(t *testing.T) {
	runtime.LockOSThread() // the thread and its namespace end with the test
	require.NoError(t, unix.Unshare(unix.CLONE_NEWNET))
	table, err := Open(0)
	require.NoError(t, err)
	defer table.Close()
	var tuples []Tuple
	for _, ends := range [][2]string{
		{"10.0.0.1:1", "10.0.0.2:2"}, {"10.0.0.2:3", "10.0.0.1:4"}, {"[fd00::1]:1", "[fd00::2]:2"}, {"[fd00::2]:3", "[fd00::1]:4"},
		{"10.0.0.2:1", "10.0.0.3:2"}, {"[fd00::2]:1", "[fd00::3]:2"},
	} {
		orig := Tuple{netip.MustParseAddrPort(ends[0]), netip.MustParseAddrPort(ends[1])}
		require.NoError(t, table.Put(Flow{Protocol: unix.IPPROTO_UDP, Orig: orig, Reply: orig.Inverse(), Timeout: 600}))
		tuples = append(tuples, orig)
	}
	requireOwn := func(flows []Flow, err error) {
		t.Helper()
		require.NoError(t, err)
		var found []Tuple
		for _, f := range flows {
			found = append(found, f.Orig)
		}
		require.ElementsMatch(t, tuples[:4], found)
	}
	own := []netip.Addr{tuples[0].Src.Addr(), tuples[2].Src.Addr()}
	requireOwn(table.Of(own...))
	requireOwn(table.filtered(own))
}

func TestAFlowKeepsItsPortIfItsReplyTupleIsTaken(t *testing.T) {
	runtime.LockOSThread() // the thread and its namespace end with the test
	require.NoError(t, unix.Unshare(unix.CLONE_NEWNET))
	table, err := Open(0)
	require.NoError(t, err)
	defer table.Close()
	direct := Tuple{netip.MustParseAddrPort("10.0.0.1:5000"), netip.MustParseAddrPort("10.0.0.2:80")}
	f := Flow{Protocol: unix.IPPROTO_TCP, Orig: direct, Reply: direct.Inverse(), State: Established, Timeout: 600}
	require.NoError(t, table.Put(f))
	f.Orig.Dst = netip.MustParseAddrPort("10.1.0.1:80")
	require.NoError(t, table.Put(f))
	all, err := table.All()
	require.NoError(t, err)
	require.Len(t, all, 1)
	require.Equal(t, []Tuple{f.Orig, f.Reply}, []Tuple{all[0].Orig, all[0].Reply})
}
