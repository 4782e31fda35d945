//go:build root

package host

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// fill has a Redis hold 100 MiB, and digest reads all of that.
const (
	fill   = `for i = 1, 1600 do redis.call('set', 'filled-' .. i, string.rep(redis.sha1hex(i), 1638)) end return 'filled'`
	digest = `local all = ''
		for i = 1, 1600 do all = redis.sha1hex(all .. redis.call('get', 'filled-' .. i)) end
		return all`
)

// freezePods stops all pods of a site, each as a whole.
const freezePods = `for f in /sys/fs/cgroup/freezer/pods/*/freezer.state; do [ ! -e $f ] || echo FROZEN >$f; done
	for f in /sys/fs/cgroup/pods/*/cgroup.freeze; do [ ! -e $f ] || echo 1 >$f; done`

// maxRTO is the longest that Linux waits before it retransmits. With output commit a round trip takes seconds, so a few lost
// segments bring a client close to that.
const maxRTO = 2 * time.Minute

// backoffConn extends each read deadline by the time that its TCP may take to resend a lost request.
type backoffConn struct{ net.Conn }

func (c backoffConn) SetReadDeadline(t time.Time) error { return c.Conn.SetReadDeadline(t.Add(maxRTO)) }

func allowBackoff(dial workload.Dialer) workload.Dialer {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return backoffConn{conn}, nil
	}
}

// The host of a Redis that has a standby loses its power. The Redis goes on elsewhere with what it had at the last renewal, says what was lost,
// and has another standby; its client had noticed nothing of the renewals. These go on with what the other node has, whatever happens to the agents. Another, whose answers wait for its standby, loses nothing that it has
// told its client, nor the connection. The agent there is killed while the first of them waits to run.
func TestPodGoesOnFromItsStandby(t *testing.T) {
	m := beginFresh(t, standbyName, 20*time.Second) // on a busy machine, an agent's restart outlasts the default lease
	manifest := strings.Replace(string(workload.Redis), "  name: redis\n",
		"  name: redis\n  annotations: {drover.dev/failover: standby, drover.dev/standby-every: 1s, drover.dev/standby-to: nyc}\n", 1)
	redis := m.run(t, "fra", []byte(manifest))
	counter, err := workload.NewCounter(t.Context(), m.Dialer(lab.ClientSite), net.JoinHostPort(redis.Address, "6379"))
	require.NoError(t, err)
	counter.Start()
	client := m.redisClient(t, lab.ClientSite, redis)
	eventually(t, "it is set, if not while the pod stands still", func() error { return client.Set(t.Context(), "what", "it had", 0).Err() })
	patient := client.WithTimeout(patience / 4) // for scripts: each that is given up and sent again makes the next one wait
	read := func() (sum string) {
		eventually(t, "it reads all that it has", func() (err error) {
			sum, err = patient.Eval(t.Context(), digest, nil).Text()
			return err
		})
		return sum
	}
	eventually(t, "it is filled", func() error { return patient.Eval(t.Context(), fill, nil).Err() })
	filled := read()
	set := time.Now()
	bank := m.run(t, "fra", []byte(strings.NewReplacer("name: redis\n  ", "name: bank\n  ", "standby-every: 1s", `output-commit: "true"`).Replace(manifest)))
	customer, err := workload.NewCounter(t.Context(), allowBackoff(m.Dialer(lab.ClientSite)), net.JoinHostPort(bank.Address, "6379"))
	require.NoError(t, err)
	customer.Start()
	copies := m.watchCopies(t, redis.UID)
	awaitStandby := func(after time.Time) {
		eventually(t, "nyc has a new standby", func() error {
			p, err := m.clients["ams"].GetPod(t.Context(), "redis")
			if err == nil && (p.Standby.Node != "nyc" || !p.Standby.Taken.After(after)) {
				err = errors.New("there is none yet: " + p.Standby.Problem)
			}
			return err
		})
	}
	awaitStandby(set.Add(time.Second))
	awaitStandby(time.Now()) // which continues the first
	t.Log(m.do(t, "ams", "pod", "get", "redis"))
	m.requireUnharmed(t, counter)
	m.requireCounting(t, customer)

	before := m.carried(t, "fra", "nyc")
	m.replace(t, "fra", unix.SIGTERM)
	awaitStandby(time.Now())
	met := m.meet(t, "fra", "checkpoint.dumped", func() { m.kill(t, "nyc") })
	awaitStandby(time.Now())
	require.True(t, met())
	awaitStandby(time.Now())
	crossed := m.carried(t, "fra", "nyc") - before
	t.Logf("%d KiB crossed since fra's agent was restarted, and nyc's killed", crossed>>10)
	require.Less(t, crossed, int64(50<<20), "of two times 100 MiB")

	met = m.meet(t, "nyc", "checkpoint.gate", func() { // whichever comes first, it is restored once more
		m.inSite(t, "nyc", freezePods) // as the fence does when the host's lease ends before there is another agent
		m.kill(t, "nyc")
	})
	lost := time.Now()
	m.crash(t, "fra")
	pod := m.awaitServing(t, redis, client)
	t.Logf("it serves on %s, %s after the loss of fra: lost %s", pod.Node, time.Since(lost).Round(100*time.Millisecond), pod.Origin.Lost)
	require.True(t, met())
	require.Equal(t, "nyc", pod.Node)
	require.Equal(t, "standby", pod.Origin.Kind)
	require.Equal(t, "it had", client.Get(t.Context(), "what").Val())
	require.Equal(t, filled, read(), "a digest of 100 MiB")
	require.NoError(t, customer.Await(t.Context(), 1), "the request that was lost with fra") // the read deadline bounds this
	m.requireUnharmed(t, customer)
	t.Log(m.do(t, "ams", "pod", "get", "bank"))
	eventually(t, "ams has a standby", func() error {
		p, err := m.clients["ams"].GetPod(t.Context(), "redis")
		if err == nil && p.Standby.Node != "ams" {
			err = errors.New("there is none yet: " + p.Standby.Problem)
		}
		return err
	})

	m.boot(t, "fra")
	m.awaitWhole(t)
	m.awaitGone(t, "fra", redis.UID)
	require.Empty(t, copies(), "it ran at two places at once")
}

// The standby of a Redis with a volume disappears from its node, which says so, and gets another. Then the pod's host is rebooted, too quickly
// to be given up: it goes on from the standby all the same, and until it does the host keeps its volume.
func TestPodGoesOnFromItsStandbyAfterAReboot(t *testing.T) {
	const volume = "/var/lib/drover/named/saved/data"
	m := begin(t)
	redis := m.run(t, "fra", []byte(`{apiVersion: v1, kind: Pod,
		metadata: {name: redis, annotations: {drover.dev/failover: standby, drover.dev/standby-every: 1h, drover.dev/standby-to: nyc}},
		spec: {containers: [{name: redis, image: redis, command: [redis-server, --dir, /saved, --protected-mode, "no"], volumeMounts: [{name: v, mountPath: /saved}]}],
		volumes: [{name: v, persistentVolumeClaim: {claimName: saved}}]}}`))
	m.removeWithVolume(t, "redis", "saved")
	awaitStandby := func(what string, ok func(api.Standby) bool) {
		eventually(t, what, func() error {
			p, err := m.clients["fra"].GetPod(t.Context(), "redis")
			if err == nil && !ok(*p.Standby) {
				err = fmt.Errorf("%+v", *p.Standby)
			}
			return err
		})
	}
	awaitStandby("there is a standby", func(s api.Standby) bool { return s.Node == "nyc" })
	m.inSite(t, "nyc", "rm -r /var/lib/drover/checkpoints/standby-redis-*")
	awaitStandby("the mesh knows that it is gone", func(s api.Standby) bool { return s.Node == "" })
	awaitStandby("there is another", func(s api.Standby) bool { return s.Node == "nyc" })

	client := m.redisClient(t, lab.ClientSite, redis)
	eventually(t, "it has saved", func() error { return client.Save(t.Context()).Err() })
	require.NoError(t, client.Set(t.Context(), "what", "only memory has", 0).Err())
	m.inSite(t, "fra", inIPC+`perl -e 'shmwrite(shmget(77, 2 << 20, 01600), "a segment", 1 << 20, 9) or die'`) // that nobody stays attached to
	set, saved := time.Now(), m.inSite(t, "fra", "sha256sum <"+volume+"/dump.rdb")
	m.do(t, "fra", "pod", "replicate", "redis", "--to", "nyc", "--every", "1s")
	awaitStandby("it is renewed", func(s api.Standby) bool { return s.Taken.After(set) })

	var kept string
	booting, booted := context.WithCancel(t.Context())
	defer booted()
	met := m.meet(t, "nyc", "checkpoint.gate", func() {
		<-booting.Done()
		// If the reboot took longer than the lease, the volume is a copy by now.
		kept = m.inSite(t, "fra", "cat "+volume+"/dump.rdb /var/lib/drover/copies/left-*/data/dump.rdb 2>/dev/null | sha256sum")
	})
	m.crash(t, "fra")
	m.boot(t, "fra")
	m.awaitWhole(t)
	booted()
	pod := m.awaitServing(t, redis, client)
	t.Log(pod.Origin.Reason)
	require.True(t, met())
	require.Equal(t, "only memory has", client.Get(t.Context(), "what").Val())
	require.Equal(t, "a segment", m.inSite(t, "nyc", inIPC+`perl -e 'shmread(shmget(77, 0, 0), $_, 1 << 20, 9); print'`))
	require.Equal(t, saved, kept, "at fra")
	require.Equal(t, saved, m.inSite(t, "nyc", "sha256sum <"+volume+"/dump.rdb"))
	m.awaitGone(t, "fra", redis.UID)
}

// The first standby of a Redis with 100 MiB goes on where it was when the agent is killed that gets it, and the one that sends it. Then the Redis moves to
// that node: only what has changed since crosses.
func TestPodMovesToItsStandby(t *testing.T) {
	m := begin(t)
	const size = 100 << 20
	redis, counter := m.redis(t, "fra", size)
	before := m.carried(t, "fra", "nyc")
	crossed := func() int64 { return m.carried(t, "fra", "nyc") - before }
	m.do(t, "fra", "pod", "replicate", "redis", "--to", "nyc", "--every", "1s")
	for i, site := range []string{"nyc", "fra"} {
		require.True(t, waitFor(func() bool { return crossed() > int64(i+1)*size*2/5 }))
		m.replace(t, site, unix.SIGKILL)
	}
	killed := time.Now()
	eventually(t, "nyc has a standby that continues the first", func() error {
		p, err := m.clients["fra"].GetPod(t.Context(), "redis")
		if err == nil && (p.Standby.Node != "nyc" || p.Standby.Taken.Before(killed)) {
			err = errors.New("there is none yet: " + p.Standby.Problem)
		}
		return err
	})
	t.Logf("%d KiB crossed for the standby", crossed()>>10)
	require.Less(t, crossed(), int64(size*13/10), "to begin anew once takes two fifths more")
	report, err := m.migrate(t.Context(), t, "fra", "redis", "nyc")
	require.NoError(t, err)
	t.Logf("%d KiB crossed", report.BytesSent>>10)
	require.Less(t, report.BytesSent, int64(size/4))
	m.requireUnharmed(t, counter)
	require.Equal(t, []string{"nyc"}, m.copies(t, redis.UID))
}
