//go:build root

package host

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/lab"
)

// All hosts lose power. The owner returns first, so that it is part of the first majority and is not declared lost.
func TestAPowerCutLosesNoSyncedWriteToAStandby(t *testing.T) {
	const annotations = "drover.dev/failover: standby, drover.dev/standby-every: 1h, drover.dev/standby-to: nyc"
	m := ownLab(t, lab.Options{Name: powerName})
	require.NoError(t, m.load(t.Context(), "fra", "nginx", images["nginx"]))
	for name, more := range map[string]string{"wrote": "", "idle": "", "asked": ", standby.drover.dev/after-reboot: resume"} {
		m.run(t, "fra", fmt.Appendf(nil, `{apiVersion: v1, kind: Pod, metadata: {name: %s, annotations: {%s}}, spec: {
  containers: [{name: main, image: nginx, command: [sleep, 1d], volumeMounts: [{name: v, mountPath: /v}]}],
  volumes: [{name: v, persistentVolumeClaim: {claimName: %[1]s}}]}}`, name, annotations+more))
		m.awaitOutput(t, "fra", `"taken"`, "pod", "get", name, "-o", "json")
		if name != "idle" {
			m.do(t, "fra", "pod", "exec", name, "--", "sh", "-c", "echo >/v/paid && sync /v/paid /v")
		}
	}
	for _, site := range []string{"ams", "nyc", "fra"} {
		m.crash(t, site)
	}
	for _, site := range []string{"fra", "nyc", "ams"} {
		m.boot(t, site)
	}
	m.awaitListed(t, "wrote .*Running.* fra", "idle .*Running.* nyc", "asked .*Running.* nyc")
	require.Equal(t, "paid\n", m.do(t, "fra", "pod", "exec", "wrote", "--", "ls", "/v"))
	require.Empty(t, m.do(t, "fra", "pod", "exec", "asked", "--", "ls", "/v"), "old memory must not meet newer files")
	m.awaitOutput(t, "fra", "StandbySkipped.*wrote.*has changed since", "events")
}

func TestAnExecHoldsUpAStandbyOnlyForAWhile(t *testing.T) {
	m := begin(t)
	require.NoError(t, m.load(t.Context(), "fra", "nginx", images["nginx"]))
	m.run(t, "fra", []byte(sleeper("db", "drover.dev/failover: standby, drover.dev/standby-every: 1s, standby.drover.dev/max-exec: 3s", "true")))
	m.awaitNewStandby(t, "db")
	_, stderr, exit := m.drover(t, m.adminSite("ams"), "pod", "exec", "db", "--", "sh", "-c", "trap '' HUP TERM; sleep 1d; true")
	require.NotZero(t, exit)
	require.Contains(t, stderr, "it was ended after 3s")
	m.awaitNewStandby(t, "db")
	require.Zero(t, m.awaitSettled(t, "db").Restarts()) // it may be frozen for the next one already
}
