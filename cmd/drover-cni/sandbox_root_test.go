//go:build root

package main

import (
	"fmt"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// newSandbox puts the test's thread into a new namespace, as a node with a pod that has the address of result. sh runs a script there,
// in which "pod" runs ip in the pod.
func newSandbox(t *testing.T) (box sandbox, sh func(string) string) {
	runtime.LockOSThread() // the thread ends with the test
	require.NoError(t, unix.Unshare(unix.CLONE_NEWNET))
	box = sandbox{t.TempDir() + "/net", "eth0"}
	sh = func(script string) string {
		out, err := exec.Command("sh", "-ec", fmt.Sprintf(`pod() { nsenter --net="$0" ip "$@"; }; %s`, script), box.netns).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return string(out)
	}
	sh(`touch "$0"; unshare --net="$0" true`)
	t.Cleanup(func() { require.NoError(t, unix.Unmount(box.netns, unix.MNT_DETACH)) })
	sh(`ip link set lo up; ip address add 192.0.2.1 dev lo
		ip link add host up type veth peer eth0 netns "$0"; ip address add 10.0.0.1/24 dev host
		pod link set eth0 up; pod address add 10.0.0.5/24 dev eth0; pod route add default via 10.0.0.1`)
	return box, sh
}

func TestAMovablePodHasOnlyItsMovableAddressUntilItEnds(t *testing.T) {
	store := sharing(t)
	box, sh := newSandbox(t)
	out, failed := run(store, "ADD", "K8S_POD_NAME=other", box, strings.NewReader(movableConfig))
	require.Nil(t, failed)
	require.JSONEq(t, `{"ips":[{"address":"10.246.0.5/32"}]}`, string(out))
	require.Regexp(t, `UP +10.246.0.5/32 *\n$`, sh("pod -4 -brief address show dev eth0"))
	require.Equal(t, "default via 10.0.0.1 dev eth0 onlink \n", sh("pod route"))
	require.Contains(t, sh("ip route get 10.246.0.5"), "dev host src 192.0.2.1")

	_, failed = run(store, "DEL", "K8S_POD_NAME=other", box, strings.NewReader(movableConfig))
	require.Nil(t, failed)
	require.Regexp(t, `UP +10.0.0.5/32 *\n$`, sh("pod -4 -brief address show dev eth0"))
}

func TestAnArrivingPodDoesNotGetTheAddressOfAPeer(t *testing.T) {
	store := sharing(t)
	box, sh := newSandbox(t)
	out, failed := run(store, "ADD", web, box, strings.NewReader(movableConfig))
	require.Nil(t, failed)
	require.Contains(t, string(out), "10.1.0.9/32")
	require.Empty(t, sh("pod -4 address show dev eth0"))
}

func TestPodsStartOnANodeWhoseAddressHasChanged(t *testing.T) {
	box, sh := newSandbox(t)
	sh("ip address delete 192.0.2.1/32 dev lo")
	_, failed := run(sharing(t), "ADD", "K8S_POD_NAME=other", box, strings.NewReader(movableConfig))
	require.Nil(t, failed)
	require.Contains(t, sh("ip route get 10.246.0.5"), "dev host")
}
