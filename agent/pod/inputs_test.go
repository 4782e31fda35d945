package pod

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/podconfig"
)

func podWithVolume(volume, container string) string {
	return "{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {volumes: [{name: v, " + volume + "}], containers: [{name: main, image: x, " + container + "}]}}"
}

func TestVariablesAndFilesFromInputs(t *testing.T) {
	m := parse(t, podWithVolume("downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}",
		`volumeMounts: [{name: v, mountPath: /v, subPathExpr: "$(NODE)/$(WORD)"}], envFrom: [{prefix: C_, configMapRef: {name: c}}], env: [
  {name: C_a, value: "$(C_a)!"}, {name: WORD, valueFrom: {secretKeyRef: {name: s, key: word}}},
  {name: NONE, valueFrom: {secretKeyRef: {name: s, key: none, optional: true}}}, {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]`))
	secret, c := map[string][]byte{"word": []byte("a$$b")}, m.container("main")
	s := Spec{Manifest: m, inputs: &podconfig.Inputs{Node: "ams", Labels: map[string]string{"b": "2", "a": "1"}, Objects: map[string]podconfig.Object{
		"Secret s": {Data: secret}, "ConfigMap c": {Data: map[string][]byte{"a": []byte("1"), "blob": {0}}, Binary: []string{"blob"}},
	}}}
	_, values := s.environment(c, ImageConfig{})
	assert.Equal(t, map[string]string{"C_a": "1!", "WORD": "a$$b", "NODE": "ams"}, values)
	assert.Equal(t, "a=\"1\"\nb=\"2\"", s.downwardFile(m.pod.Spec.Volumes[0].DownwardAPI.Items[0]))
	subPath, err := s.subPath(c, c.VolumeMounts[0])
	require.NoError(t, err)
	assert.Equal(t, "ams/a$$b", subPath)
	for value, want := range map[string]string{"tulip\x00": "not text", "tulip\xff": "not text", "../tulip": "leads out", "": "empty"} {
		secret["word"] = []byte(value)
		err := s.checkEnvironment(c)
		require.ErrorContains(t, err, want)
		assert.NotContains(t, err.Error(), "tulip")
	}
}

func TestBadReferences(t *testing.T) {
	for want, manifest := range map[string]string{
		"secret.secretName":       podWithVolume("secret: {secretName: A/b}", ""),
		"secret.defaultMode: 644": podWithVolume("secret: {secretName: s, defaultMode: 644}", ""),
		"configMap.items[0].path": podWithVolume("configMap: {name: c, items: [{key: a, path: ../a}]}", ""),
		"secret.items[0].path":    podWithVolume("projected: {sources: [{secret: {name: s, items: [{key: a, path: ..data}]}}]}", ""),
		"one of the volume types": podWithVolume("configMap: {name: c}, emptyDir: {}", ""),
		"envFrom[0]: it needs":    podWithVolume("", "envFrom: [{prefix: A}]"),
		"secretKeyRef.key":        podWithVolume("", "env: [{name: A, valueFrom: {secretKeyRef: {name: s}}}]"),
	} {
		_, err := ParseManifest([]byte(manifest))
		assert.ErrorContains(t, err, want)
	}
}
