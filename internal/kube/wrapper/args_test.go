package wrapper

import (
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/kube/shim"
)

func TestParse(t *testing.T) {
	c := parse(strings.Fields("--root /run/x --log=/l --log-format json --systemd-cgroup create -b /b --no-pivot --pid-file /p id"))
	require.Equal(t, []string{"create", "id", "/run/x", "/l", "/b", "/p"}, []string{c.command, c.id, c.root(), c.values["log"], c.values["bundle"], c.values["pid-file"]})
	require.True(t, c.systemd())

	c = parse(strings.Fields("--root kill exec --process /p --detach id sh -c x"))
	require.Equal(t, "exec", c.command, "the value of an option is not the command")
	require.Equal(t, []string{"sh", "-c", "x"}, c.args)
	require.False(t, c.systemd())

	require.Equal(t, "id", parse(strings.Fields("update --resources - id")).id)
	require.Empty(t, parse([]string{"--version"}).command)
	for line, want := range map[string]unix.Signal{"kill id": unix.SIGTERM, "kill --all id 9": unix.SIGKILL, "kill id hup": unix.SIGHUP, "kill id SIGINT": unix.SIGINT, "kill id x": 0} {
		require.Equal(t, want, parse(strings.Fields(line)).signal(), line)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("--root /r --systemd-cgroup create --bundle /b id")
	f.Add("kill --all id 9")
	f.Fuzz(func(t *testing.T, line string) {
		args := strings.Split(line, " ")
		c := parse(args)
		c.signal()
		if len(c.options) < len(args) {
			require.Equal(t, args, slices.Concat(c.options, []string{c.command}, c.rest))
		}
	})
}

func TestCgroupPath(t *testing.T) {
	require.Equal(t, "/kubepods/pod1/id", cgroupPath("/kubepods/pod1/id", false))
	require.Equal(t, "/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod1_2.slice/cri-containerd-id.scope",
		cgroupPath("kubepods-burstable-pod1_2.slice:cri-containerd:id", true))
	for _, bad := range []string{"", "relative/id", "/id", "/a/../id", "-.slice:a:b", "a--b.slice:a:b", "a.slice:b", "a.slice:../..:b"} {
		require.Empty(t, cgroupPath(bad, false), bad)
		require.Empty(t, cgroupPath(bad, true), bad)
	}
}

func TestParseLayers(t *testing.T) {
	for _, lowers := range []string{"lowerdir=/s/2/fs:/s/1/fs", "lowerdir=2/fs:1/fs", "lowerdir+=/s/2/fs,lowerdir+=/s/1/fs"} {
		upper, found := parseLayers(strings.Split("rw,"+lowers+",upperdir=/s/3/fs,workdir=/s/3/work", ","))
		require.Equal(t, "/s/3/fs", upper)
		require.Equal(t, []string{"/s/2/fs", "/s/1/fs"}, found)
	}
}

func TestParseCgroups(t *testing.T) {
	const text = "5:cpu,cpuacct:/a\n4:freezer:/b\n3:cpuset:/c\n2:memory:/d:e\n1:name=systemd:/f\n0::/g\n"
	require.Equal(t, map[string]string{"/sys/fs/cgroup/cpu,cpuacct": "/a", "/sys/fs/cgroup/memory": "/d:e"}, parseCgroups(text, false))
	require.Equal(t, map[string]string{"/sys/fs/cgroup": "/g"}, parseCgroups(text, true))
}

func FuzzHostText(f *testing.F) {
	f.Add("a-b.slice:c:d")
	f.Add("lowerdir=1/fs:/x,upperdir=/s/3/fs")
	f.Add("1:cpu:/a\n0::/b\n")
	f.Add(`{"exit":0}` + "\n")
	f.Fuzz(func(t *testing.T, text string) {
		for _, mode := range []bool{false, true} {
			if found := cgroupPath(text, mode); found != "" {
				require.Equal(t, path.Join("/", found), found)
				require.NotEqual(t, "/", path.Dir(found), "the parent is throttled as the pod's cgroup")
			}
			parseCgroups(text, mode)
		}
		parseLayers(strings.Split(text, ","))
		readOrders(strings.NewReader(text), make(chan shim.Order, len(text)))
	})
}

func TestMatches(t *testing.T) {
	require.True(t, matches([]string{"cat", "/run/$(NAME).pid"}, []string{"cat", "/run/web.pid"}))
	require.False(t, matches([]string{"cat", "/run/$(NAME).pid"}, []string{"cat", "/etc/passwd"}))
	require.False(t, matches([]string{"sh", "-c", "$HOME/ok"}, []string{"sh", "-c", "rm file"}))
	require.False(t, matches([]string{"cat"}, []string{"cat", "file"}))
}
