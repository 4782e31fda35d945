//go:build root

package host

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// notesPod appends its version and a secret word to a volume, and prints what the volume holds.
const notesPod = `
apiVersion: v1
kind: Pod
metadata: {name: notes}
spec:
  terminationGracePeriodSeconds: 0
  volumes: [{name: data, persistentVolumeClaim: {claimName: notes}}]
  containers:
  - name: main
    image: python
    envFrom: [{secretRef: {name: word}}]
    volumeMounts: [{name: data, mountPath: /data}]
    command:
    - python3
    - -Sc
    - |
      import os, signal
      with open('/data/notes', 'a') as f: f.write('first ' + os.environ['WORD'] + ';')
      print(open('/data/notes').read(), flush=True)
      signal.pause()
`

func TestAnAppliedPodWaitsAndIsReplaced(t *testing.T) {
	m := begin(t)
	m.loadPython(t)
	dir := t.TempDir()
	write := func(name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	drover := func(wantExit int, args string) string {
		t.Helper()
		stdout, stderr, exit := m.drover(t, "fra", strings.Fields(args+" -n shop")...)
		require.Equal(t, wantExit, exit, "%s: %s%s", args, stdout, stderr)
		return stdout
	}
	await := func(args, want string) {
		t.Helper()
		eventually(t, args+" prints "+want, func() error {
			if got := drover(0, args); !strings.Contains(got, want) {
				return fmt.Errorf("it prints %s", got)
			}
			return nil
		})
	}
	apply := "apply --wait --timeout 1m -f " + dir

	write("pod.yaml", notesPod)
	drover(0, "apply -f "+dir)
	await("pod get notes", "Secret word")
	assert.Contains(t, drover(0, "pod explain notes"), "would be started on")
	write("secret.yaml", "{apiVersion: v1, kind: Secret, metadata: {name: word}, stringData: {WORD: tulip}}")
	assert.Equal(t, "pod/notes.shop unchanged\nsecret/word.shop created\n", drover(0, apply))
	await("logs notes", "first tulip;")
	before := m.awaitSettled(t, "notes.shop")

	write("pod.yaml", drover(0, "pod get notes -o yaml"))
	assert.Empty(t, drover(0, "diff -f "+dir))

	write("pod.yaml", strings.Replace(notesPod, "first", "second", 1))
	assert.Contains(t, drover(1, "diff -f "+dir), "second")
	assert.Equal(t, "pod/notes.shop configured\nsecret/word.shop unchanged\n", drover(0, apply))
	await("logs notes", "first tulip;second tulip;")
	after := m.awaitSettled(t, "notes.shop")
	assert.Equal(t, before.Address, after.Address)
	assert.NotEqual(t, before.UID, after.UID)

	drover(0, "delete -f "+dir)
	drover(3, "pod get notes")
	_, stderr, exit := m.drover(t, "fra", "volume", "rm", "notes.shop")
	assert.Zero(t, exit, stderr)
}
