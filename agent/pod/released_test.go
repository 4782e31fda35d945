package pod

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/test/fixture"
)

func TestReleasedPodOpens(t *testing.T) {
	fixture.Each(t, "mesh", func(t *testing.T, dir string) {
		r := &Runtime{config: Config{StateDir: filepath.Join(dir, "fra/var/lib/drover/runtime"), RunDir: filepath.Join(dir, "fra/run/drover")}}
		uid := filepath.Base(fixture.Find(t, r.bundles(), "*"))
		s, err := r.spec(uid)
		require.NoError(t, err)
		fixture.AssertEncodesTo(t, r.pod(uid).spec(), s)
		status, err := r.containerStatus(s, "main")
		require.NoError(t, err)
		require.Equal(t, 1, status.Starts)
		var log []byte
		require.NoError(t, r.Logs(t.Context(), uid, "main", LogOptions{}, func(lines []byte, _ time.Time) error {
			log = append(log, lines...)
			return nil
		}))
		require.Equal(t, "ready\n", string(log))
		for _, file := range []string{r.pod(uid).currentInputs(), r.pod(uid).inputsOf("main")} {
			require.Len(t, fixture.Decode[podconfig.Inputs](t, fixture.Read(t, file)).Objects, 2)
		}
	})
}

func TestFormatOfExitedContainer(t *testing.T) {
	in := func(dir string) *Runtime {
		return &Runtime{config: Config{StateDir: dir, RunDir: filepath.Join(dir, "run")}}
	}
	noon := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	last := LastRestart{At: noon, BackOff: time.Minute, ExitCode: 137, Exited: noon.Add(-time.Minute)}
	fixture.Format(t, "exited-container", func(dir string) error {
		c, p := in(dir).container("u1", "main"), in(dir).pod("u1")
		return errors.Join(os.MkdirAll(c.bundle, 0o700), os.MkdirAll(in(dir).exits(), 0o700), writeJSON(c.exit, 0),
			writeJSON(c.starts(), 2), c.writeStartup(2, StartupPassed), c.writeRestart(2, last),
			setMarker(c.reported(), true), setMarker(c.lastOOM(), true), setMarker(p.limitsLifted(), true), setMarker(p.throttled(), true))
	}, func(t *testing.T, dir string) {
		r := in(dir)
		status, err := r.containerStatus(Spec{UID: "u1"}, "main")
		require.NoError(t, err)
		require.Equal(t, ContainerStatus{
			Name: "main", Phase: Exited, Exited: status.Exited, Starts: 2, Startup: StartupPassed, LastRestart: last, ExitReported: true,
		}, status)
		for _, marker := range []string{r.container("u1", "main").lastOOM(), r.pod("u1").limitsLifted(), r.pod("u1").throttled()} {
			require.FileExists(t, marker)
		}
	})
}

func TestFormatOfAPodWithTheKubeletsRules(t *testing.T) {
	in := func(dir string) *Runtime {
		return &Runtime{config: Config{StateDir: dir, RunDir: filepath.Join(dir, "run")}}
	}
	fixture.Format(t, "kubelet-rules", func(dir string) error {
		r := in(dir)
		c := r.container("u1", "redis")
		defer r.markStopped("u1", "redis")
		return errors.Join(os.MkdirAll(c.bundle, 0o700), os.MkdirAll(c.run, 0o700), r.writeSpec(Spec{UID: "u1", Manifest: parse(t, with("", "")), KubeletEnv: true}))
	}, func(t *testing.T, dir string) {
		s, err := in(dir).spec("u1")
		require.NoError(t, err)
		require.True(t, s.KubeletEnv)
		require.False(t, in(dir).ExitedOnItsOwn("u1", ContainerStatus{Name: "redis", Phase: Exited}))
	})
}
