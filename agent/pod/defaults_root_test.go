//go:build root

package pod

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// An image that was built in a chroot can have regular files in /dev.
func TestDevDoesNotComeFromTheImage(t *testing.T) {
	r, s := newRuntime(t, "")
	root := s.Containers[0].Root
	for _, readOnly := range []bool{false, true} {
		shell(t, "cd %s/dev; rm -f null urandom; echo built > null; echo fixed > urandom; touch stray", root)
		s = specOf(t, root, "", fmt.Sprintf("securityContext: {readOnlyRootFilesystem: %t}", readOnly), `
test -c /dev/null && test -c /dev/urandom && mkfifo /dev/log && ls -A /dev | grep -e stray -e self -e log -e mqueue
stat -f -c %T /dev/mqueue; test /dev/stdin -ef /dev/null && echo stdin`, ImageConfig{})
		require.Contains(t, output(t, r, s), "log\nmqueue\nmqueue\nstdin\n", "read-only: %t", readOnly)
		require.NoError(t, r.Remove(limited(t), uid))
	}
}

func TestImageVolumesAreWritable(t *testing.T) {
	r, s := newRuntime(t, "")
	root := s.Containers[0].Root
	shell(t, "cd %s; install -d -o 4000 other; mkdir seeded; echo seed > seeded/file; chown 4000 seeded; ln -s /seeded/inner link", root)
	s = specOf(t, root, "volumes: [{name: disk}]", `
securityContext: {runAsUser: 4000, readOnlyRootFilesystem: true}
volumeMounts: [{name: disk, mountPath: /replaced}, {name: disk, mountPath: /seeded/disk}]`, `
set -e; cat /seeded/file; touch /seeded/new /replaced/one /seeded/disk/two; stat -c '%n %a' /new/cache
grep -c -e ' /seeded ' -e ' /seeded/inner ' /proc/self/mountinfo; touch /other/x 2>&1 || true`,
		ImageConfig{Volumes: map[string]struct{}{"/seeded": {}, "/new/cache": {}, "/replaced": {}, "/link": {}, "/": {}, "/proc/x": {}}})
	s.Volumes = map[string]string{"disk": volumeOf(t)}
	require.Equal(t, "seed\n/new/cache 755\n1\ntouch: cannot touch '/other/x': Read-only file system\n", output(t, r, s))
	require.Equal(t, "one\ntwo\n", shell(t, "ls %s", s.Volumes["disk"]))
}

func TestNewNamedVolumeBelongsToTheOwnerOfItsMountPoint(t *testing.T) {
	r, s := newRuntime(t, "")
	root := s.Containers[0].Root
	shell(t, "cd %s; install -d -o 4000 -g 4001 -m 750 new used", root)
	s = specOf(t, root, "volumes: [{name: new, persistentVolumeClaim: {claimName: a}}, {name: used, persistentVolumeClaim: {claimName: b}}]", `
securityContext: {runAsUser: 4000}
volumeMounts: [{name: new, mountPath: /new}, {name: used, mountPath: /used}]`, "touch /new/x && stat -c '%u %g %a' /new /used", ImageConfig{})
	s.Volumes = map[string]string{"new": volumeOf(t), "used": volumeOf(t)}
	shell(t, "chmod 755 %s %s; touch %[2]s/file", s.Volumes["new"], s.Volumes["used"])
	require.Equal(t, "4000 4001 750\n0 0 755\n", output(t, r, s))
}

func TestHostDetailsAreMasked(t *testing.T) {
	r, s := newRuntime(t, `cat /proc/interrupts; find /sys/firmware/ /proc/acpi/ /proc/scsi/ /sys/devices/virtual/powercap/ -mindepth 1 2>/dev/null
grep -c ' /sys/firmware ro,' /proc/self/mountinfo`)
	require.Equal(t, "1\n", output(t, r, s))
}

func TestEveryUserMayBindLowPortsUnlessTheManifestSaysOtherwise(t *testing.T) {
	r, s := newRuntime(t, "")
	root := s.Containers[0].Root
	const script = "cat /proc/sys/net/ipv4/ip_unprivileged_port_start /proc/sys/net/ipv4/ping_group_range"
	s = specOf(t, root, `securityContext: {sysctls: [{name: net.ipv4.ip_unprivileged_port_start, value: "80"}]}`, "", script, ImageConfig{})
	require.Equal(t, "80\n0\t2147483647\n", output(t, r, s))
	require.NoError(t, r.Remove(limited(t), uid))
	require.Equal(t, "0\n0\t2147483647\n", output(t, r, specOf(t, root, "", "", script, ImageConfig{})))
}

func TestOOMKillIsReported(t *testing.T) {
	r, s := newRuntime(t, "")
	s = specOf(t, s.Containers[0].Root, "", "resources: {limits: {memory: 16Mi}}", `
cat /proc/self/oom_score_adj; [ -e /once ] && exec sleep 100; touch /once; exec dd if=/dev/zero of=/dev/null bs=64M count=1`, ImageConfig{})
	start(t, r, s)
	log, status := ended(t, r)
	require.Equal(t, fmt.Sprintln(s.oomScore(main)), log)
	require.Equal(t, 137, status.ExitCode)
	require.True(t, status.OOMKilled)

	require.NoError(t, r.Start(limited(t), uid, main))
	c, err := r.Checkpoint(uid)
	require.NoError(t, err)
	require.True(t, c.Record.Containers[0].OOMKilled, "after a restart it describes the last exit")
	require.NoError(t, r.Kill(limited(t), uid))
	_, status = ended(t, r)
	require.Equal(t, 137, status.ExitCode)
	require.False(t, status.OOMKilled)
}

// Lowering the score needs CAP_SYS_RESOURCE. Without it the container must still start.
func TestGuaranteedPodGetsTheLowestScoreAllowed(t *testing.T) {
	want := "0\n"
	if exec.Command("sh", "-c", "echo -1 > /proc/self/oom_score_adj").Run() == nil {
		want = "-899\n"
	}
	r, s := newRuntime(t, "")
	s = specOf(t, s.Containers[0].Root, "", "resources: {limits: {cpu: 1, memory: 64Mi}}", "cat /proc/self/oom_score_adj", ImageConfig{})
	require.Equal(t, want, output(t, r, s))
}

func TestRestoredProcessesDoNotKeepTheAgentsOOMScore(t *testing.T) {
	r, s := newRuntime(t, "sleep 100 & echo 300 > /proc/self/oom_score_adj; echo $! up; wait") // as if inherited from CRIU
	start(t, r, s)
	logged(t, r, "up")
	require.NoError(t, setOOMScore(os.Getpid(), 300))
	err := r.Finish(uid)
	require.NoError(t, setOOMScore(os.Getpid(), 0))
	require.NoError(t, err)
	scores := shell(t, "for pid in $(cat %s/cgroup.procs); do cat /proc/$pid/oom_score_adj; done | sort -n", r.Freezer(uid, main).Path())
	require.Equal(t, "0\n1000\n", scores)
}

func TestRealTimeStopSignal(t *testing.T) {
	r, s := newRuntime(t, `trap 'exit 37' 37; trap 'exit 15' TERM; echo up; while :; do sleep 0.01; done`)
	s.Containers[0].Image.StopSignal = "SIGNOTHING"
	require.ErrorContains(t, r.Create(limited(t), s), `container main: its image has the unknown stop signal "SIGNOTHING"`)
	s.Containers[0].Image.StopSignal = "SIGRTMIN+3"
	start(t, r, s)
	logged(t, r, "up")
	require.NoError(t, r.Stop(limited(t), uid, testTimeout))
	_, status := ended(t, r)
	require.Equal(t, 37, status.ExitCode)
}

func TestStartupProbeStateBelongsToOneStart(t *testing.T) {
	r, s := newRuntime(t, "")
	s = specOf(t, s.Containers[0].Root, "", "startupProbe: {tcpSocket: {port: 80}}", "sleep 100", ImageConfig{})
	state := func() string {
		status, err := r.Status(uid)
		require.NoError(t, err)
		return status.Containers[0].Startup
	}
	start(t, r, s)
	require.Equal(t, StartupPending, state())
	require.NoError(t, r.PassStartup(uid, main, 1))
	require.Equal(t, StartupPassed, state())

	require.NoError(t, r.Kill(limited(t), uid))
	require.NoError(t, r.Start(limited(t), uid, main))
	require.NoError(t, r.PassStartup(uid, main, 1))
	require.Equal(t, StartupPending, state(), "a late result of the first start")

	require.NoError(t, r.Recall(uid, Record{Containers: []ContainerRecord{{Name: main, Live: true, Starts: 2}}}))
	require.Empty(t, state(), "the record of an older release")
}

// These are also the names of marker files, and of a file in every v1 cgroup.
func TestContainerNamesDoNotCollideWithFiles(t *testing.T) {
	for _, name := range []string{"unsettled", "throttled", "tasks"} {
		t.Run(name, func(t *testing.T) {
			r, s := newRuntime(t, "sleep 100")
			s.Manifest.pod.Spec.Containers[0].Name, s.Containers[0].Name = name, name
			require.NoError(t, r.Create(limited(t), s))
			require.NoError(t, r.Start(limited(t), uid, name))
			require.True(t, r.Settled(uid))
			require.NoError(t, r.Throttle(uid, 0.5))
			require.NoError(t, r.Hurry(uid))
			require.NoError(t, r.Settle(limited(t), uid))
			require.True(t, r.Settled(uid))
			require.NoError(t, r.Remove(limited(t), uid))

			_, _, err := r.RestoreAhead(limited(t), s)
			require.NoError(t, err)
			require.False(t, r.Settled(uid))
			require.FileExists(t, filepath.Join(r.pod(uid).bundles, name, "config.json"))
		})
	}
}
