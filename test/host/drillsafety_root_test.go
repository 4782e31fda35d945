//go:build root

package host

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
)

// everyFault has each kind of fault that lasts, all at once. The pod and the command are on fra.
const everyFault = `name: every-fault
allow: [quorum-loss, other-pods]
steps:
  - wait: 10m
    faults:
      - {kind: pause, process: agent, node: nyc, for: %[1]s}
      - {kind: pause, process: container, node: fra, for: %[1]s}
      - {kind: partition, node: fra, peers: [ams], for: %[1]s}
      - {kind: loss, percent: 5, node: fra, peers: [nyc], for: %[1]s}
      - {kind: rate, rate: 1mbit, node: fra, peers: [nyc], for: %[1]s}
      - {kind: disk-full, node: fra, for: %[1]s}
      - {kind: cpu-pressure, cores: 1, node: fra, for: %[1]s}
      - {kind: memory-pressure, memory: 16MiB, node: fra, for: %[1]s}
`

const pausedCRIU = `name: paused-criu
steps:
  - move: {to: ams}
    faults:
      - {kind: pause, process: criu, at: source.seized, for: %s}
`

// showFaults prints a word for each effect that the kernel of a site shows.
const showFaults = `set +e
sed -n 's/^[0-9]* (\(.*\)) t .*/paused:\1/p' /proc/[0-9]*/stat | sort -u
nft list tables netdev | while read -r _ _ table; do nft list table netdev $table | grep -q expires && echo rules; done
cat /sys/fs/cgroup/memory/*/*/_drill-*/cgroup.procs /sys/fs/cgroup/*/*/_drill-*/cgroup.procs | sed 's/.*/load/'
[ $(stat -f -c %a /var/lib/drover) -gt 256 ] || echo full`

// killWorkers runs in a site, which has its own PID namespace.
const killWorkers = `for pid in $(grep -L '"cleaned"' /run/drover/faults/*.json | xargs sed -s 's/.*"worker":{"pid":\([0-9]*\).*/\1 /'); do kill -9 $pid; done`

func TestDrillFaultsEndWithoutTheCommandAndTheAgent(t *testing.T) {
	t.Parallel()
	slot := <-meshes // limits the number of labs at work
	t.Cleanup(func() { meshes <- slot })
	l, err := lab.Up(t.Context(), lab.Options{
		Name: faultsName, Executable: executable, Conditions: normal, Hosts: map[string]lab.Host{"fra": {Disk: 512 << 20}},
	}, func(string) {})
	require.NoError(t, err)
	m := &mesh{Lab: l}
	t.Cleanup(func() {
		if t.Failed() {
			m.keepLogs()
		}
		require.NoError(t, m.end())
	})
	m.connect(t)
	for _, site := range []string{"ams", "fra"} {
		require.NoError(t, m.load(t.Context(), site, "redis", images["redis"]))
	}
	pod, counter := m.redis(t, "fra", 1<<20)
	before := m.footprints(t)

	const (
		all         = "fra paused:redis-server rules rules rules load load full nyc paused:drover unreachable"
		short, long = "30s", "9m" // no wait of this test outlasts the long one
	)
	halt := func(t *testing.T) { m.drover(t, "ams", "drill", "halt") } // it reports that the dead agent does not confirm
	for _, c := range []struct {
		name, scenario, lasts, effects string
		end                            func(t *testing.T)
	}{
		{"deadline", everyFault, short, all, func(*testing.T) {}},
		{"halt from a node that is cut off", everyFault, long, all, halt},
		{"workers killed too", everyFault, short, all, func(t *testing.T) {
			m.inSite(t, "fra", killWorkers)
			m.inSite(t, "nyc", killWorkers)
		}},
		{"deadline of a paused CRIU", pausedCRIU, "10s", "paused:criu", func(*testing.T) {}},
	} {
		passed := t.Run(c.name, func(t *testing.T) {
			killCommand := m.startDoomedDrill(t, pod.Name, fmt.Sprintf(c.scenario, c.lasts))
			m.awaitEffects(t, pod, func(seen string) bool { return strings.Contains(seen, c.effects) })
			killCommand()
			require.NoError(t, m.KeepAgent(t.Context(), "fra", false))
			m.kill(t, "fra")
			c.end(t)
			m.awaitEffects(t, pod, func(seen string) bool {
				return seen == "fra nyc" || c.scenario == pausedCRIU && !strings.Contains(seen, c.effects) // the move's freeze stays
			})

			m.heal(t)
			m.awaitWhole(t)
			m.awaitSettled(t, pod.Name)
			m.requireCounting(t, counter)
			halt(t) // the registration would take minutes to expire
			if c.scenario == everyFault {
				m.requireFootprints(t, before)
			}
		})
		require.True(t, passed)
	}
	m.requireUnharmed(t, counter)
}

// startDoomedDrill runs a drill on fra, and returns a function that kills its command.
func (m *mesh) startDoomedDrill(t *testing.T, pod, scenario string) (kill func()) {
	t.Helper()
	cmd := m.Exec(t.Context(), "fra", "sh", "-c", `echo $$ >/run/drill.pid; exec drover drill run - --pod "$0"`, pod)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = strings.NewReader(scenario), t.Output(), t.Output(), time.Second
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	return func() { m.inSite(t, "fra", "kill -9 $(cat /run/drill.pid); rm /run/drill.pid") }
}

// awaitEffects looks for the effects of faults without asking an agent.
func (m *mesh) awaitEffects(t *testing.T, pod api.Pod, want func(seen string) bool) {
	t.Helper()
	eventually(t, "the effects of the faults", func() error {
		seen := "fra " + m.inSite(t, "fra", showFaults) + " nyc " + m.inSite(t, "nyc", showFaults)
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		if conn, err := m.Dialer("ams")(ctx, "tcp", net.JoinHostPort(pod.Address, "6379")); err == nil {
			conn.Close()
		} else {
			seen += " unreachable"
		}
		if seen = strings.Join(strings.Fields(seen), " "); !want(seen) {
			return fmt.Errorf("seen: %s", seen)
		}
		return nil
	})
}
