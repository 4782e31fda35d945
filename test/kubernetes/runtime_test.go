//go:build kubernetes

package kubernetes

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/test/kubelab"
	"github.com/drover-mesh/drover/test/lab"
)

// TestMovedPodIsAnOrdinaryPod moves a locked-down pod with every kind of container, hook and emptyDir three times.
func TestMovedPodIsAnOrdinaryPod(t *testing.T) {
	e := newEnv(t)
	e.apply(east, `
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  runtimeClassName: drover
  nodeName: ams
  securityContext: {runAsUser: 1000, runAsGroup: 1000, fsGroup: 2000, seccompProfile: {type: RuntimeDefault}}
  initContainers:
    - name: setup
      image: $IMAGE
      command: [sh, -c, "echo init >>/disk/events; echo disk >/disk/file; echo memory >/memory/file"]
      volumeMounts: [{name: disk, mountPath: /disk}, {name: memory, mountPath: /memory}]
    - {name: sidecar, image: $IMAGE, args: [-offset=1], restartPolicy: Always, resources: {limits: {memory: 100Mi}}}
  containers:
    - name: app
      image: $IMAGE
      env: [{name: PROBED, value: /disk/file}]
      securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      resources: {requests: {cpu: 100m}, limits: {cpu: 700m, memory: 200Mi}}
      livenessProbe: {exec: {command: [test, -e, $(PROBED)]}, periodSeconds: 2, timeoutSeconds: 30, failureThreshold: 1}
      lifecycle:
        postStart: {exec: {command: [sh, -c, "echo postStart >>/disk/events"]}}
        preStop: {exec: {command: [sh, -c, "echo preStop >>/disk/events"]}}
      volumeMounts:
        - {name: disk, mountPath: /disk}
        - {name: memory, mountPath: /memory}
        - {name: disk, mountPath: /parts/disk, subPath: file, readOnly: true}
        - {name: memory, mountPath: /parts/memory, subPath: file}
        - {name: disk, mountPath: "/parts/a directory", subPath: deep/down}
  volumes: [{name: disk, emptyDir: {}}, {name: memory, emptyDir: {medium: Memory}}]
`)
	p := e.pod(east, "web")
	for _, path := range []string{"/disk/open", "/memory/open", "/dev/shm/open", "/parts/a%20directory/open"} {
		p.do("open?text=kept&path=" + path)
	}
	p.at(1).state()
	// What the container sees of itself: files, owners, masks, limits and confinement.
	const view = `cat /disk/events /parts/disk /parts/memory /disk/deep/down/open; stat -c '%n %a %u:%g' /disk /memory /disk/open /dev/shm /dev/null
		ls /sys/firmware; cat /proc/keys /proc/timer_list; grep -E '^(Uid|Groups|CapBnd|NoNewPrivs|Seccomp):' /proc/1/status
		cd /sys/fs/cgroup; cat cpu.max memory.max cpu/cpu.cfs_quota_us cpu/cpu.shares memory/memory.limit_in_bytes 2>/dev/null
		for file in /new /parts/disk /proc/sys/kernel/hostname; do touch $file 2>/dev/null && echo $file is writable; done
		echo >/proc/1/fd/2 && echo stderr can be reopened; cat /proc/1/oom_score_adj /proc/sys/net/mptcp/enabled 2>/dev/null; true`
	app, sidecar, seen := p.state(), p.at(1).state(), p.exec(view)
	require.Contains(t, seen, "init\npostStart\ndisk\nmemory\nkept")
	require.Contains(t, seen, "70000")
	require.NotContains(t, seen, "writable")

	var lines []string
	for _, to := range [][]string{{"--to-cluster", west}, {"--to-cluster", east, "--to-node", "nyc"}, {"--to-node", "ams"}} {
		lines = append(lines, "last words on "+p.Spec.NodeName)
		p.do("print?text=" + strings.ReplaceAll(lines[len(lines)-1], " ", "+"))
		source := p
		p = source.migrate(to...)
		source.gone()
		require.Equal(t, app.Boot, p.state().Boot)
		require.Equal(t, app.Files, p.state().Files)
		require.Equal(t, app.Hostname, p.state().Hostname)
		require.Equal(t, sidecar.Boot, p.at(1).state().Boot)
		require.Equal(t, seen, p.exec(view))
		require.Zero(t, p.restarts())
	}
	require.Equal(t, "same\n", p.exec(`[ "$(readlink /proc/self/ns/time)" = "$(readlink /proc/1/ns/time)" ] && echo same`), "exec has the pod's clocks")
	_, err := e.tryKubectl(east, "exec", p.Name, "--container=app", "--", "sh", "-c", "exit 7")
	require.ErrorContains(t, err, "exit status 7")

	p.do("print?text=still+here")
	e.eventually("the log has the lines from every node", func() error {
		log := e.kubectl(east, "logs", p.Name, "--container=app")
		if found := regexp.MustCompile(`last words on \w+|still here`).FindAllString(log, -1); !slices.Equal(found, append(lines, "still here")) {
			return fmt.Errorf("it is %q", log)
		}
		return nil
	})
	require.Contains(t, throughPortForward(p), app.Boot)

	// An ephemeral container must see the processes of its target, and not those of the node.
	e.kubectl(east, "debug", p.Name, "--image="+suite.image, "--target=app", "--container=debug", "--profile=restricted", "--", "cat", "/proc/1/comm")
	e.eventually("the ephemeral container has run", func() error {
		out, err := e.tryKubectl(east, "logs", p.Name, "--container=debug")
		if err == nil && out != "testapp\n" {
			err = fmt.Errorf("its process 1 is %q", out)
		}
		return err
	})

	// A crash is reported with its exit code, and the container restarts from its image with its volumes.
	p.do("exit?status=3")
	e.eventually("the container has restarted", func() error {
		var now corev1.Pod
		e.get(east, "pods/"+p.Name, &now)
		if s := now.Status.ContainerStatuses[0]; !restartedOnce(s) || s.LastTerminationState.Terminated.ExitCode != 3 {
			return fmt.Errorf("its status is %+v", s)
		}
		return nil
	})
	require.Equal(t, strings.Replace(seen, "postStart\n", "postStart\npostStart\n", 1), p.exec(view))
	require.Equal(t, sidecar.Boot, p.at(1).state().Boot)

	p.at(1).tryHTTP("/do/dirty?mib=300&pages=1") // it doesn't live to answer
	e.eventually("the sidecar has restarted for lack of memory", func() error {
		var now corev1.Pod
		e.get(east, "pods/"+p.Name, &now)
		if s := now.Status.InitContainerStatuses[1]; !restartedOnce(s) || s.LastTerminationState.Terminated.Reason != "OOMKilled" {
			return fmt.Errorf("its status is %+v", s)
		}
		return nil
	})

	restarted := p.state().Boot
	p = e.pod(east, p.Name).migrate("--to-cluster", west)
	require.Equal(t, restarted, p.state().Boot)
	require.Equal(t, "kept", p.exec("cat /disk/open"))
}

// restartedOnce reports whether a container runs for the second time, and the kubelet has reported how the first time ended.
func restartedOnce(s corev1.ContainerStatus) bool {
	return s.RestartCount == 1 && s.State.Running != nil && s.LastTerminationState.Terminated != nil
}

// throughPortForward returns what testapp answers through kubectl port-forward.
func throughPortForward(p *pod) string {
	t := p.e.t
	cmd := p.e.lab.Admin(p.e.ctx(), p.cluster, "kubectl", "port-forward", "--namespace", p.e.ns, p.Name, ":8080")
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	defer func() { cmd.Cancel(); cmd.Wait() }()
	line, err := bufio.NewReader(stdout).ReadString('\n')
	require.NoError(t, err)
	client := http.Client{Timeout: waitTimeout, Transport: &http.Transport{DialContext: p.e.lab.Dialer(lab.ClientSite), DisableKeepAlives: true}}
	response, err := client.Get("http://" + regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(line))
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return string(body)
}

// TestImageVolumesAndInodeNumbersMove has a database on containerd's overlay, in a VOLUME of its image, and one in an emptyDir.
func TestImageVolumesAndInodeNumbersMove(t *testing.T) {
	e := newEnv(t)
	const image = "localhost/with-volume:1"
	busybox, err := e.lab.BusyboxLayer(e.ctx())
	require.NoError(t, err)
	archive, err := kubelab.Archive(kubelab.Image{Name: image, Layers: [][]byte{busybox}, Volumes: map[string]struct{}{"/data": {}}})
	require.NoError(t, err)
	require.NoError(t, e.lab.Import(e.ctx(), archive))
	e.apply(east, `
apiVersion: v1
kind: Pod
metadata: {name: web, annotations: {move.drover.dev/accept: sqlite}}
spec:
  runtimeClassName: drover
  nodeName: ams
  containers:
    - name: main
      image: `+image+`
      command: [sh, -c, "echo kept >/data/file; exec 3<>/data/a.sqlite 4<>/disk/b.sqlite; touch /data/ready; exec sleep inf"]
      securityContext: {readOnlyRootFilesystem: true}
      readinessProbe: {exec: {command: [test, -e, /data/ready]}, periodSeconds: 2, timeoutSeconds: 30}
      volumeMounts: [{name: disk, mountPath: /disk}]
  volumes: [{name: disk, emptyDir: {}}]
`)
	const view = "cat /data/file; stat -c %i /data/a.sqlite /disk/b.sqlite; touch /data/writable"
	p := e.pod(east, "web")
	seen := p.exec(view)
	require.Contains(t, seen, "kept\n")
	for _, cluster := range []string{west, east} {
		source := p
		p = source.migrate("--to-cluster", cluster)
		require.Equal(t, seen, p.exec(view))
		source.gone()
	}
}

func TestUnmovablePodsRunAndAreRefusedByName(t *testing.T) {
	e := newEnv(t)
	cases := map[string]struct{ pod, container, reason string }{
		"plain":      {"", "", "runtimeClassName"},
		"privileged": {"runtimeClassName: drover,", "securityContext: {privileged: true},", "privileged"},
		"shared":     {"runtimeClassName: drover, shareProcessNamespace: true,", "", "shareProcessNamespace"},
		"terminal":   {"runtimeClassName: drover,", "tty: true, stdin: true,", "tty: true"},
	}
	for name, c := range cases {
		e.apply(east, fmt.Sprintf("{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {%s nodeName: ams, containers: [{%s name: app, image: $IMAGE}]}}", name, c.pod, c.container))
	}
	for name, c := range cases {
		p := e.pod(east, name)
		boot := p.state().Boot
		m, err := p.tryMigrate("--to-cluster", west)
		require.Error(t, err, name)
		require.Contains(t, fmt.Sprint(err, m.Status), c.reason)
		require.Equal(t, boot, p.state().Boot)
	}
	plain := e.pod(east, "plain")
	require.NotContains(t, e.on("ams", "ls", shim.Dir+"/pods"), plain.UID, "the wrapper has not seen a pod without the RuntimeClass")
}

func TestPodOfAnUnknownMoveNeverStarts(t *testing.T) {
	e := newEnv(t)
	e.apply(east, `
apiVersion: v1
kind: Pod
metadata: {name: web, annotations: {drover.dev/move: m-unknown}}
spec: {runtimeClassName: drover, nodeName: ams, containers: [{name: app, image: $IMAGE}]}
`)
	e.eventually("an event says why the pod doesn't start", func() error {
		var events corev1.EventList
		e.get(east, "events", &events)
		if !slices.ContainsFunc(events.Items, func(e corev1.Event) bool { return strings.Contains(e.Message, "is not in progress on this node") }) {
			return errors.New("there is none")
		}
		return nil
	})
	var p corev1.Pod
	e.get(east, "pods/web", &p)
	require.Equal(t, corev1.PodPending, p.Status.Phase)
}

func TestMovedPodOutlivesKubeletAndContainerd(t *testing.T) {
	e := newExclusiveEnv(t)
	p := e.runPod("ams", "web")
	boot, client := p.state().Boot, e.connect("ams", p.counter())
	source := p
	p = p.migrate("--to-cluster", west)
	source.gone()

	e.restart("fra", kubelab.Containerd, kubelab.Kubelet)
	p.do("print?text=after+the+restart")
	e.eventually("exec and logs work again", func() error {
		_, err := e.tryKubectl(west, "exec", p.Name, "--", "true")
		if log, _ := e.tryKubectl(west, "logs", p.Name); err == nil && !strings.Contains(log, "after the restart") {
			err = fmt.Errorf("the log is %q", log)
		}
		return err
	})
	e.awaitAgents()
	p = e.pod(west, p.Name)
	require.Equal(t, source.Status.PodIP, p.Status.PodIP)
	require.Zero(t, p.restarts())

	p = p.migrate("--to-cluster", east)
	require.Equal(t, boot, p.state().Boot)
	e.unbroken(client)
}

func TestPodsStartAndStopWithoutTheAgent(t *testing.T) {
	e := newExclusiveEnv(t)
	moved := e.runPod("ams", "moved").migrate("--to-cluster", west)
	e.signalAgent("fra", "STOP")
	defer e.awaitAgents()
	defer e.signalAgent("fra", "CONT")

	fresh := e.runPod("fra", "fresh")
	require.Equal(t, "runs\n", fresh.exec("echo runs"))
	e.kubectl(west, "delete", "pods", fresh.Name, moved.Name, "--wait=false")
	fresh.gone()
	moved.gone()
}

// TestMoveOutlastsTheRuntimeTimeout holds a move before its freeze for longer than the kubelet waits for a runtime call. Meanwhile
// nobody can stop the pod or start a process in it, at either end.
func TestMoveOutlastsTheRuntimeTimeout(t *testing.T) {
	const runtimeTimeout = 2 * time.Minute // the kubelet's default
	e := newExclusiveEnv(t)
	e.apply(east, `
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  runtimeClassName: drover
  nodeName: ams
  containers:
    - name: app
      image: $IMAGE
      livenessProbe: {exec: {command: ["true"]}, periodSeconds: 5, timeoutSeconds: 30, failureThreshold: 1}
`)
	p := e.pod(east, "web")
	boot, client := p.state().Boot, e.connect("ams", p.counter())
	held := e.breakAt("ams", "source.precopy")
	migration := p.startMigration("--to-cluster", west)
	held.await()
	target := e.pod(west, "web")
	since := time.Now()

	for _, end := range []*pod{p, target} {
		_, err := e.tryKubectl(end.cluster, "exec", end.Name, "--", "sh", "-c", "true")
		require.ErrorContains(t, err, "is being migrated")
	}
	id := strings.TrimPrefix(p.Status.ContainerStatuses[0].ContainerID, "containerd://")
	_, err := e.tryOn("ams", "ctr", "--namespace=k8s.io", "tasks", "kill", "--signal=SIGKILL", id)
	require.ErrorContains(t, err, "is being migrated")

	e.within(2*runtimeTimeout, "the kubelet's timeout has passed", func() error {
		if left := runtimeTimeout + 5*time.Second - time.Since(since); left > 0 {
			return fmt.Errorf("%s are left", left)
		}
		return nil
	})
	held.release()
	m := e.finished(east, migration)
	require.Equal(t, v1alpha1.Succeeded, m.Status.Phase, m.Status.Message)
	moved := e.moved(m)
	require.Equal(t, target.UID, moved.UID)
	require.Equal(t, boot, moved.state().Boot)
	require.Zero(t, moved.restarts())
	e.unbroken(client)
}

// A slow target gives up the restore that it has started early. containerd still needs the cgroups that it saw at the placeholders'
// start, for statistics and OOM events.
func TestContainerdKeepsItsCgroupsWhenARestoreStartsOver(t *testing.T) {
	e := newExclusiveEnv(t)
	e.apply(east, `
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {runtimeClassName: drover, nodeName: ams, containers: [
  {name: first, image: $IMAGE}, {name: second, image: $IMAGE, args: [-offset=1]}]}}`)
	paused := e.breakAt("ams", "source.precopy")
	migration := e.pod(east, "web").startMigration("--to-cluster", west)
	paused.await()
	var runcs string
	e.eventually("runc waits for the images", func() (err error) {
		runcs, err = e.tryOn("fra", "sh", "-c", "grep -h . /run/containerd/*/k8s.io/*/drover/"+shim.AttemptFile)
		return err
	})
	e.on("fra", "sh", "-c", "kill -STOP "+strings.Fields(runcs)[0]+" || true") // a busy target may have given up already
	paused.release()
	p := e.moved(e.finished(east, migration))
	require.Regexp(t, `could not start .* early.*`+e.ns, e.lab.Log("fra", kubelab.Agent, 2000))
	for _, s := range p.Status.ContainerStatuses {
		require.Contains(t, e.on("fra", "ctr", "--namespace=k8s.io", "tasks", "metrics", strings.TrimPrefix(s.ContainerID, "containerd://")), "memory.usage")
	}
}
