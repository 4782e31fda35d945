package pod

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// stopOrder terminates one shell for each of two sidecars and a container with a hook. It returns the order of their exits.
func stopOrder(t *testing.T, grace time.Duration, hook func(ctx context.Context, log string)) string {
	t.Helper()
	m := parse(t, `
apiVersion: v1
kind: Pod
metadata: {name: three}
spec:
  initContainers: [{name: first, image: a, restartPolicy: Always}, {name: second, image: a, restartPolicy: Always}]
  containers: [{name: main, image: a, lifecycle: {preStop: {exec: {command: [a]}}}}]
`)
	log := filepath.Join(t.TempDir(), "log")
	var live []ContainerStatus
	for _, c := range m.Containers() {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", `trap 'echo $0 >>"$1"; exit' TERM; echo; while :; do sleep 0.01; done`, c.Name, log)
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() })
		require.True(t, bufio.NewScanner(out).Scan())
		live = append(live, ContainerStatus{Name: c.Name, Sidecar: c.Init, Pid: cmd.Process.Pid})
	}
	var r Runtime
	r.OnPreStop(func(ctx context.Context, _ Spec, _ string, _ *Hook) { hook(ctx, log) })
	require.NoError(t, r.terminate(t.Context(), Spec{Manifest: m}, live, grace))
	var order []byte
	require.Eventually(t, func() bool {
		order, _ = os.ReadFile(log)
		return len(order) >= len("main second first ")
	}, time.Minute, time.Millisecond)
	return string(order)
}

func TestHookRunsFirstAndSidecarsStopLast(t *testing.T) {
	order := stopOrder(t, time.Minute, func(_ context.Context, log string) { _ = os.WriteFile(log, []byte("hook\n"), 0o600) })
	require.Equal(t, "hook\nmain\nsecond\nfirst\n", order)
}

func TestContainersGetTheirSignalAfterAHungHook(t *testing.T) {
	order := stopOrder(t, time.Millisecond, func(ctx context.Context, _ string) { <-ctx.Done() })
	for _, name := range []string{"main", "second", "first"} {
		require.Contains(t, order, name)
	}
}
