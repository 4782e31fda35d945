//go:build root

package host

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// loadBuild loads the image app, with an empty file /build/VERSION.
func (m *mesh) loadBuild(t *testing.T, site, version string) {
	t.Helper()
	var first bytes.Buffer
	require.NoError(t, tar.NewWriter(&first).WriteHeader(&tar.Header{Name: "build/" + version, Mode: 0o644}))
	rest, err := os.Open(images["nginx"])
	require.NoError(t, err)
	defer rest.Close()
	_, err = m.clients[site].LoadImage(t.Context(), api.LoadImage{Name: "app", Node: m.adminSite(site)}, io.MultiReader(&first, rest))
	require.NoError(t, err)
}

// everyKind returns a Pod and a workload of each kind that can be updated and checkpointed.
func everyKind(version string) string {
	spec := `nodeName: fra, terminationGracePeriodSeconds: 0, containers: [{name: main, image: app, imagePullPolicy: Never,
    command: [sleep, 1d], env: [{name: RELEASE, value: ` + version + `}], volumeMounts: [{name: v, mountPath: /v}]}]`
	all := "{apiVersion: v1, kind: Pod, metadata: {name: pod}, spec: {volumes: [{name: v}], " + spec + "}}"
	for kind, volume := range map[string]string{"StatefulSet": "persistentVolumeClaim: {claimName: kept}", "Deployment": ""} {
		all += fmt.Sprintf(`
---
{apiVersion: apps/v1, kind: %s, metadata: {name: %s}, spec: {selector: {matchLabels: {app: %[2]s}},
  template: {metadata: {labels: {app: %[2]s}}, spec: {volumes: [{name: v, %s}], %s}}}}`, kind, strings.ToLower(kind), volume, spec)
	}
	return all
}

// The update also brings a new build under the old name, which reaches the pods' node from another.
func TestACheckpointUndoesAnUpdate(t *testing.T) {
	m := begin(t)
	var file string
	awaitPods := func(n int) (pods []api.Pod) {
		eventually(t, "the number of pods", func() (err error) {
			if pods, err = m.clients["ams"].ListPods(t.Context(), false); err == nil && len(pods) != n {
				err = fmt.Errorf("there are %d", len(pods))
			}
			return err
		})
		return pods
	}
	apply := func(version string) []api.Pod {
		file = m.file(t, m.adminSite("ams"), "kinds.yaml", []byte(everyKind(version)))
		m.do(t, "ams", "apply", "-f", file, "--wait")
		return awaitPods(3)
	}
	inside := func(p api.Pod) string {
		return m.do(t, "ams", "exec", p.Name, "--", "sh", "-c", "echo $RELEASE /build/* /v/*")
	}
	m.loadBuild(t, "fra", "one")
	before := apply("v1")
	defer func() {
		m.do(t, "ams", "delete", "--ignore-not-found", "-f", file)
		m.awaitOutput(t, m.adminSite("ams"), "kept", "volume", "rm", "kept")
	}()
	for _, p := range before {
		m.do(t, "ams", "exec", p.Name, "--", "touch", "/v/saved")
		m.do(t, "ams", "checkpoint", "create", p.Name, "--name", p.Name)
		defer m.do(t, "ams", "checkpoint", "rm", p.Name)
		m.do(t, "ams", "exec", p.Name, "--", "touch", "/v/later")
	}

	m.loadBuild(t, "ams", "two")
	for _, p := range apply("v2") {
		require.Contains(t, inside(p), "v2 /build/two ")
	}
	m.refused(t, "apply the earlier manifest of StatefulSet statefulset", m.adminSite("ams"), "checkpoint", "restore", "statefulset-0")
	m.do(t, "ams", "pod", "rm", "statefulset-0") // the next one has another address
	apply("v1")
	for _, p := range before {
		m.do(t, "ams", "checkpoint", "restore", p.Name)
	}
	for i, p := range apply("v1") {
		require.Equal(t, before[i].Addresses, p.Addresses, p.Name)
		require.Equal(t, "v1 /build/one /v/saved\n", inside(p), p.Name)
	}

	m.do(t, "ams", "delete", "-f", file)
	awaitPods(0)
	if m.server == "" { // a strict mesh recreates pods only on its servers
		_, warning, _ := m.drover(t, "ams", "checkpoint", "restore", before[0].Name)
		require.Contains(t, warning, "it runs on its own")
		require.Equal(t, "v1 /build/one /v/saved\n", inside(before[0]))
	}
}
