//go:build kubernetes

package kubernetes

import (
	"crypto/rand"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// awaitFile waits until the kubelet has updated a file in a volume. A change of the Pod makes it look at once.
func (p *pod) awaitFile(path, want string) {
	p.e.t.Helper()
	p.e.eventually(path+" is updated", func() error {
		p.e.kubectl(p.cluster, "annotate", "pod", p.Name, "--overwrite", "test/sync="+rand.Text())
		if got := p.exec("cat " + path); got != want {
			return fmt.Errorf("it has %q", got)
		}
		return nil
	})
}

func TestOpenFilesOnVolumesSurviveMoves(t *testing.T) {
	e := newEnv(t)
	const config = "{apiVersion: v1, kind: ConfigMap, metadata: {name: %s}, data: {key: %s}}"
	const secret = "{apiVersion: v1, kind: Secret, metadata: {name: secret}, stringData: {key: %s}}"
	for cluster, text := range map[string]string{east: "east", west: "the west"} {
		e.apply(cluster, fmt.Sprintf(config+"\n---\n"+config+"\n---\n"+secret, "stable", "stable", "changing", "first", "secret of "+text))
	}
	e.apply(east, `
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  runtimeClassName: drover
  nodeName: ams
  securityContext: {runAsUser: 1000, fsGroup: 2000}
  containers:
    - name: app
      image: $IMAGE
      volumeMounts:
        - {name: disk, mountPath: /disk}
        - {name: memory, mountPath: /memory}
        - {name: stable, mountPath: /stable}
        - {name: stable, mountPath: /etc/stable.conf, subPath: key}
        - {name: changing, mountPath: /changing}
        - {name: changing, mountPath: /etc/changing.conf, subPath: key}
        - {name: secret, mountPath: /secret}
        - {name: projected, mountPath: /projected}
        - {name: downward, mountPath: /etc/uid, subPath: uid}
  volumes:
    - {name: disk, emptyDir: {}}
    - {name: memory, emptyDir: {medium: Memory}}
    - {name: stable, configMap: {name: stable}}
    - {name: changing, configMap: {name: changing}}
    - {name: secret, secret: {secretName: secret, defaultMode: 0400}}
    - {name: downward, downwardAPI: {items: [{path: uid, fieldRef: {fieldPath: metadata.uid}}]}}
    - name: projected
      projected:
        sources:
          - secret: {name: secret, items: [{key: key, path: dir/secret}]}
          - downwardAPI: {items: [{path: uid, fieldRef: {fieldPath: metadata.uid}}]}
`)
	p := e.pod(east, "web")
	const token = "/var/run/secrets/kubernetes.io/serviceaccount/token"
	for _, order := range []string{
		"open?path=/disk/file&text=disk", "open?path=/memory/file&text=memory", "open?path=/stable/key", "open?path=/etc/stable.conf",
		"open?path=/changing/key", "open?path=/etc/changing.conf", "open?path=/secret/key", "open?path=/projected/dir/secret",
		"open?path=/projected/uid", "open?path=/etc/uid", "open?path=" + token, "map?path=/stable/key", "map?path=/secret/key",
		"watch?path=/stable", "watch?path=/stable/key", "watch?path=/secret",
	} {
		p.do(order)
	}
	// The open file and the subPath mount are now of a version that the kubelet has deleted.
	e.apply(east, fmt.Sprintf(config, "changing", "second"))
	p.awaitFile("/changing/key", "second")
	before := p.state()
	require.Equal(t, "first", before.Files["/etc/changing.conf"])

	for _, to := range [][2]string{{"--to-node", "nyc"}, {"--to-cluster", west}} {
		p = p.migrate(to[:]...)
		now := p.state()
		require.Equal(t, before.Boot, now.Boot)
		require.Equal(t, before.Files, now.Files)
		require.Equal(t, before.Mapped, now.Mapped)
		require.Equal(t, "diskmemorystablefirst"+string(p.UID), p.exec("cat /disk/file /memory/file /etc/stable.conf /etc/changing.conf /projected/uid"))
		require.Zero(t, now.Events["/stable:..data"]+now.Events["/stable/key:"], "an unchanged volume must show no update")
	}
	require.Equal(t, "secret of the west", p.exec("cat /secret/key"))
	require.NotZero(t, p.state().Events["/secret:..data"], "a changed volume must show an update")
	left, _ := e.tryOn("fra", "grep", "-rl", "secret of east", "/var/lib/kubelet/pods/"+string(p.UID))
	require.Empty(t, left)

	e.apply(west, fmt.Sprintf(config, "stable", "updated"))
	p.awaitFile("/stable/key", "updated")
	now := p.state()
	require.Equal(t, 1, now.Events["/stable:..data"])
	require.Equal(t, before.Files, now.Files)
	require.Equal(t, "1\n", p.exec("ls -d /stable/..2* | wc -l"), "the kubelet must have removed the source's version")
	require.Zero(t, p.restarts())
}
