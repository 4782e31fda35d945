//go:build root

package host

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
)

// forker has a secret that its children must not see, and forks all the time. It never touches that again, and ends if a child has seen some of it.
const forker = `
apiVersion: v1
kind: Pod
metadata: {name: forker}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  containers:
  - name: main
    image: nginx
    command:
    - perl
    - -e
    - |
      my $size = 4 << 20;
      my $secret = syscall(%d, 0, $size, %d, %d, -1, 0);
      syscall(%d, $secret, $size, %d) == 0 or die "madvise: $!";
      syscall(%d, $secret, $size, 0) == $size or die "getrandom: $!";
      mkdir "/ready" or die "mkdir: $!";
      for (;;) {
        fork or exit(unpack("P8", pack("Q", $secret + int(rand($size - 8)))) ne "\0" x 8);
        wait;
        die "a child has seen the secret" if $?;
        select(undef, undef, undef, 0.02);
      }
`

// Generators of random numbers keep their state in such memory: parent and child would draw the same.
func TestChildrenDoNotInheritWhatIsWipedOnFork(t *testing.T) {
	m := begin(t)
	for _, site := range []string{"ams", "fra"} {
		require.NoError(t, m.load(t.Context(), site, "nginx", images["nginx"]))
	}
	pod := m.run(t, "ams", fmt.Appendf(nil, forker,
		unix.SYS_MMAP, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS, unix.SYS_MADVISE, unix.MADV_WIPEONFORK, unix.SYS_GETRANDOM))
	eventually(t, "it has its secret", func() error {
		_, err := os.Stat("/proc/" + m.processes(t, "ams", pod.UID, "main")[0] + "/root/ready")
		return err
	})
	report, err := m.clients["ams"].Migrate(t.Context(), "forker", "fra", api.MoveOptions{Mode: "post-copy", Bandwidth: 4 << 20}, &watcher{t: t})
	require.NoError(t, err)
	require.Greater(t, report.BytesSent-report.FrozenBytes, int64(4<<20), "the secret has followed")
	m.awaitSettled(t, "forker")
	require.NotEmpty(t, m.processes(t, "fra", pod.UID, "main"))
}
