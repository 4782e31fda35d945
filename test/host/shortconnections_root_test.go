//go:build root

package host

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

func TestShortConnectionsSurviveMoves(t *testing.T) { moveWithShortConnections(t, shortName, 12) }

// moveWithShortConnections moves a client that many times. Its server moves after every sixth of these moves, and during another
// sixth. Every twelfth is rolled back once.
func moveWithShortConnections(t *testing.T, labName string, moves int) {
	m := ownLab(t, lab.Options{Name: labName, Sites: 3, Drills: true})
	client, addresses := m.startCaller(t)
	at, random := map[string]string{"caller": "ams", "db": "ams"}, rand.New(rand.NewPCG(1, 2))
	elsewhere := func(pod string) string {
		return slices.DeleteFunc(lab.SiteNames(3), func(site string) bool { return site == at[pod] })[random.IntN(2)]
	}
	move := func(pods ...string) {
		var moving errgroup.Group
		for _, pod := range pods {
			from, to := at[pod], elsewhere(pod)
			at[pod] = to
			moving.Go(func() error { _, err := m.migrate(t.Context(), t, from, pod, to); return err })
		}
		require.NoError(t, moving.Wait())
		t.Logf("%s moved %v: %v", time.Now().Format(time.TimeOnly), pods, at)
		m.requireCalls(t, client, addresses)
	}
	m.requireCalls(t, client, addresses)
	for i := range moves {
		if i%12 == 3 {
			cancelled, cancel := context.WithCancel(t.Context())
			met := m.meet(t, at["caller"], "source.dumped", func() { cancel(); m.awaitNoMove(t) })
			_, err := m.migrate(cancelled, t, at["caller"], "caller", elsewhere("caller"))
			require.True(t, met(), err)
			require.Equal(t, at["caller"], m.awaitSettled(t, "caller").Node)
		}
		switch i % 6 {
		case 1:
			move("caller")
			move("db")
		case 4:
			move("caller", "db")
		default:
			move("caller")
		}
	}
	t.Logf("connections served: %v", m.calls(t, client))
}

// startCaller starts the pods db and caller on ams. It returns the caller and what it calls: db's Service, its node port, db
// itself, and a server outside.
func (m *mesh) startCaller(t *testing.T) (api.Pod, []string) {
	t.Helper()
	const clusterIP = "10.87.0.79"
	image, err := workload.ProgramImage(t.Context(), t.TempDir(), "internal/caller")
	require.NoError(t, err)
	for site := range m.clients {
		require.NoError(t, errors.Join(m.load(t.Context(), site, "caller", image), m.load(t.Context(), site, "redis", images["redis"])))
	}
	eventually(t, "masquerading towards the client site", func() error {
		if _, stderr, exit := m.drover(t, "ams", "mesh", "network", "--no-masquerade", "169.254.0.0/16"); exit != 0 {
			return errors.New(stderr)
		}
		return nil
	})
	file := filepath.Join(t.TempDir(), "db.yaml")
	require.NoError(t, os.WriteFile(file, []byte(`
{apiVersion: v1, kind: Service, metadata: {name: db}, spec: {
  type: NodePort, clusterIP: `+clusterIP+`, selector: {app: db}, ports: [{port: 6379, nodePort: 30079}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: db, labels: {app: db}}, spec: {nodeName: ams, containers: [
  {name: db, image: redis, imagePullPolicy: Never, command: [redis-server, --protected-mode, "no", --save, "", --dir, /tmp]}]}}`), 0o600))
	m.do(t, "ams", "apply", "--wait", "-f", file)
	for site := range m.clients {
		eventually(t, "the Service answers at "+site, func() error {
			c, err := m.Dialer(site)(t.Context(), "tcp", clusterIP+":6379")
			if err != nil {
				return err
			}
			return c.Close()
		})
	}
	fra, err := m.Site("fra")
	require.NoError(t, err)
	db := m.awaitSettled(t, "db")
	addresses := []string{clusterIP + ":6379", fra.Address.String() + ":30079", db.Address + ":6379", m.outsideRedis(t)}
	args, err := json.Marshal(addresses)
	require.NoError(t, err)
	return m.run(t, "ams", fmt.Appendf(nil, `
{apiVersion: v1, kind: Pod, metadata: {name: caller}, spec: {restartPolicy: Never, containers: [
  {name: caller, image: caller, command: [/caller], args: %s}]}}`, args)), addresses
}

// outsideRedis answers PING and QUIT at the client site, and requires that its connections are masqueraded.
func (m *mesh) outsideRedis(t *testing.T) (address string) {
	t.Helper()
	site, err := m.Site(lab.ClientSite)
	require.NoError(t, err)
	var l net.Listener
	require.NoError(t, m.InNetwork(lab.ClientSite, func() (err error) { l, err = net.Listen("tcp4", site.Address.String()+":0"); return err }))
	t.Cleanup(func() { _ = l.Close() })
	var nodes []netip.Addr
	for _, s := range m.Sites() {
		nodes = append(nodes, s.Address)
	}
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			assert.Contains(t, nodes, netip.MustParseAddrPort(c.RemoteAddr().String()).Addr())
			go func() {
				defer c.Close()
				defer context.AfterFunc(t.Context(), func() { _ = c.Close() })()
				for lines := bufio.NewScanner(c); lines.Scan(); fmt.Fprint(c, "+PONG\r\n") {
					if lines.Text() == "QUIT" {
						fmt.Fprint(c, "+OK\r\n")
						return
					}
				}
			}()
		}
	}()
	return l.Addr().String()
}

// calls returns how many connections each of the caller's loops has finished, by address, and requires that none has failed.
func (m *mesh) calls(t *testing.T, caller api.Pod) map[string][]int {
	t.Helper()
	var c net.Conn
	eventually(t, "the caller listens", func() (err error) {
		c, err = m.Dialer(lab.ClientSite)(t.Context(), "tcp", caller.Address+":7000")
		return err
	})
	defer c.Close()
	require.NoError(t, c.SetDeadline(time.Now().Add(patience)))
	var report struct {
		Served map[string][]int
		Errors []string
	}
	require.NoError(t, json.NewDecoder(c).Decode(&report))
	require.Empty(t, report.Errors)
	return report.Served
}

// requireCalls waits until each of the caller's loops has finished another connection. So none that a move has met is still open.
func (m *mesh) requireCalls(t *testing.T, caller api.Pod, addresses []string) {
	t.Helper()
	before := m.calls(t, caller)
	eventually(t, "every path carries connections", func() error {
		now := m.calls(t, caller)
		for _, address := range addresses {
			require.NotEmpty(t, now[address])
			for i, served := range now[address] {
				if served <= before[address][i] {
					return fmt.Errorf("a connection to %s is stuck", address)
				}
			}
		}
		return nil
	})
}
