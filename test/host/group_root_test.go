//go:build root

package host

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/test/lab"
)

// groupMember returns a pod with the label app=shop. The pods of a tier require each other, so none of them can move alone.
func groupMember(name, tier, command string) []byte {
	return fmt.Appendf(nil, `apiVersion: v1
kind: Pod
metadata: {name: %s, labels: {app: shop, tier: %s}}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  affinity:
    podAffinity:
      requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: drover.dev/site, labelSelector: {matchLabels: {tier: %[2]s}}}]
  containers: [{name: main, image: redis, command: [%s]}]
`, name, tier, command)
}

// talkingGroup starts redis and cart on ams, and web on nyc. The latter two each count over one connection to redis, and exit if
// it breaks. requireOn checks the nodes of the three, and that both still count.
func (m *mesh) talkingGroup(t *testing.T) (requireOn func(nodes ...string)) {
	t.Helper()
	server := m.run(t, "ams", groupMember("redis", "back", `redis-server, --protected-mode, "no", --save, ""`))
	db := redis.NewClient(&redis.Options{Addr: net.JoinHostPort(server.Address, "6379"), Dialer: m.Dialer(lab.ClientSite)})
	t.Cleanup(func() { _ = db.Close() })
	eventually(t, "redis answers", func() error { return db.Ping(t.Context()).Err() })
	count := fmt.Sprintf(`redis-cli, -h, %s, -r, "-1", -i, "0.02", incr, `, server.Address)
	m.run(t, "ams", groupMember("cart", "back", count+"cart"))
	m.run(t, "nyc", groupMember("web", "front", count+"web"))
	t.Cleanup(func() { // before redis is removed: they would exit, and the mesh's clean-up waits for pods to run
		for _, name := range []string{"cart", "web"} {
			assert.NoError(t, m.clients["ams"].RemovePod(context.Background(), name))
		}
	})
	return func(nodes ...string) {
		t.Helper()
		for i, name := range []string{"redis", "cart", "web"} {
			require.Equal(t, nodes[i], m.awaitSettled(t, name).Node, name)
		}
		eventually(t, "the counters are reset", func() error { return db.Del(t.Context(), "cart", "web").Err() })
		eventually(t, "both clients count", func() error {
			return errors.Join(db.Get(t.Context(), "cart").Err(), db.Get(t.Context(), "web").Err())
		})
	}
}

func TestGroupMovesAndRollsBackAsOne(t *testing.T) {
	m := begin(t)
	requireOn := m.talkingGroup(t)
	requireOn("ams", "ams", "nyc")
	admin := m.adminSite("ams")
	drover := func(want int, args string) string {
		t.Helper()
		out, errs, exit := m.drover(t, admin, strings.Fields(args)...)
		t.Logf("drover %s\n%s%s", args, out, errs)
		require.Equal(t, want, exit)
		return out + errs
	}
	require.Contains(t, drover(6, "migrate cart --to fra"), "pod affinity")
	require.Contains(t, drover(0, "migrate -l app=shop --to fra --dry-run"), "The group can move.")
	drover(3, "migrate -l app=bank --to fra")
	drover(2, "migrate cart -l app=shop --to fra")

	// Ctrl-C while the pods are frozen on two sources.
	cmd := m.Exec(t.Context(), admin, "drover", "migrate", "-l", "app=shop", "--to", "fra")
	met := m.meet(t, "nyc", "source.final", func() {
		assert.NoError(t, cmd.Process.Signal(os.Interrupt))
		m.awaitNoMove(t)
	})
	out, _ := cmd.CombinedOutput()
	t.Logf("%s", out)
	require.True(t, met())
	require.Equal(t, 5, cmd.ProcessState.ExitCode())
	require.Contains(t, string(out), "no pod of the group has moved")
	requireOn("ams", "ams", "nyc")

	require.Contains(t, drover(0, "migrate -l app=shop --to fra"), "3 pods moved together")
	requireOn("fra", "fra", "fra")

	var moved api.GroupReport
	require.NoError(t, json.Unmarshal([]byte(drover(0, "migrate -l app=shop --to nyc -o json")), &moved))
	require.Equal(t, []string{"cart", "redis", "web"}, moved.Pods(api.MemberMoved))
	moves := drover(0, "migration ls")
	require.Equal(t, 3, strings.Count(moves, moved.ID))
	require.Regexp(t, `cart .* cancelled `, moves)
	requireOn("nyc", "nyc", "nyc")
}

// The drill runs on ams, so its first fault kills the coordinator.
func TestGroupSurvivesAFailedMemberAndItsCoordinator(t *testing.T) {
	m := begin(t)
	requireOn := m.talkingGroup(t)
	r := drillOutput[report.Report](t, m.liveDrill(t, `
steps:
  - move: {to: fra, with: app=shop}
    faults: [{kind: kill, process: agent, node: source, at: source.dumped}]
  - move: {to: nyc, with: app=shop}
  - move: {to: fra, with: app=shop}
    faults: [{kind: kill, process: criu, at: source.seized}]
checks: {settleWithin: 2m}
`, "")(0))
	assert.NotEmpty(t, r.Steps[0].Error)
	assert.NotEmpty(t, r.Steps[2].Error)
	requireOn("nyc", "nyc", "nyc")
}
