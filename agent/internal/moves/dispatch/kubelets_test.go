package dispatch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
)

// fakeKubelet has moves that end only when they are cancelled.
type fakeKubelet struct {
	api.Mover
	inventory state.Inventory
	err       error
	calls     chan string
	cancelled chan struct{}
}

func (k *fakeKubelet) Inventory(context.Context) (state.Inventory, error) { return k.inventory, k.err }

func (k *fakeKubelet) Cordon(_ context.Context, node string, cordoned bool) error {
	k.calls <- fmt.Sprint(node, " ", cordoned)
	return nil
}

func (k *fakeKubelet) Migrate(_ context.Context, pod, to string, o api.MoveOptions, _ api.Progress) (api.Report, error) {
	k.calls <- strings.Join([]string{pod, to, o.Group}, " ")
	<-k.cancelled
	return api.Report{}, errors.New("it was undone")
}

func (k *fakeKubelet) CancelMigration(context.Context, string) (api.Migration, error) {
	close(k.cancelled)
	return api.Migration{}, nil
}

// twoClusters returns the dispatcher of a plain host, and the kubelets a1 to a3 of cluster a and b1 of cluster b. a3 is down.
// prepare runs before they are served.
func twoClusters(t *testing.T, prepare func(map[string]*fakeKubelet)) (*Dispatcher, map[string]*fakeKubelet) {
	mesh, kubelets, dir, quiet := &agenttest.Instant{Machine: state.New()}, map[string]*fakeKubelet{}, t.TempDir(), slog.New(slog.DiscardHandler)
	mesh.Commit(t, state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for _, name := range []string{"a1", "a2", "a3", "b1"} {
		mesh.Commit(t, state.RegisterNode{Node: state.Node{Name: name, Site: name[:1], Version: state.VersionWithLevel("v1", state.LevelPlacement)}})
		kubelets[name] = &fakeKubelet{calls: make(chan string, 4), cancelled: make(chan struct{})}
	}
	mesh.Commit(t, state.RaiseFeatureLevel{Level: state.LevelPlacement})
	prepare(kubelets)
	for name, k := range kubelets {
		mesh.Commit(t, state.JoinCluster{Node: name, Kubernetes: state.KubernetesNode{
			Cluster: name[:1], ClusterUID: name[:1], Name: "node-" + name, ClusterCIDRs: []netip.Prefix{netip.MustParsePrefix(fmt.Sprintf("10.%d.0.0/16", name[0]-'a'))},
		}})
		ln, err := api.ListenUnix(filepath.Join(dir, name))
		require.NoError(t, err)
		mux, served := http.NewServeMux(), make(chan error)
		mux.Handle((&Dispatcher{Kubelet: k}).Handler())
		go func() { served <- api.Serve(t.Context(), ln, mux, quiet) }()
		t.Cleanup(func() { assert.NoError(t, <-served) })
	}
	d := &Dispatcher{
		Node: "hub", Proposer: &cluster.Proposer{State: mesh, Log: quiet}, Reader: cluster.NewReader(mesh),
		Readiness: func() cluster.Readiness { return agenttest.Away("a3") },
		Peers: api.PeerClient(func(ctx context.Context, node string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, node))
		}),
	}
	t.Cleanup(d.Peers.CloseIdleConnections)
	d.Reader.SetCaughtUp()
	return d, kubelets
}

func kubeletPod(name, addr string, needs state.Needs) state.Pod {
	return state.Pod{
		Name: name + ".shop.a", UID: name, Node: "a1", Addr: netip.MustParseAddr(addr), Containers: []state.Container{{Name: "app"}}, Needs: needs,
		Manifest:   fmt.Appendf(nil, `{"metadata":{"labels":{"app":%q,"statefulset.kubernetes.io/pod-name":%[1]q}}}`, name),
		Kubernetes: &state.KubernetesPod{Namespace: "shop", Name: name, Clusters: []string{"a"}},
	}
}

func TestPlansFollowTheClustersRules(t *testing.T) {
	beside := func(app string) state.Needs {
		return state.Needs{Placement: &state.Placement{Pods: []state.PodTerm{{
			Selector: state.Selector{{Key: "app", Operator: "In", Values: []string{app}}}, Namespaces: []state.Selector{{}}, TopologyKey: state.LabelSite,
		}}}}
	}
	open, hostname := map[string][]string{"shop": {"a"}}, map[string]string{state.LabelHostname: "node-b1"}
	for name, test := range map[string]struct {
		needs   state.Needs
		target  state.Inventory
		refusal string
	}{
		"fits":            {state.Needs{CPU: 500, Selector: hostname}, state.Inventory{Accepts: open, Labels: hostname, Capacity: state.Resources{CPU: 500}}, ""},
		"not accepted":    {state.Needs{}, state.Inventory{}, "accept-from=a"},
		"full":            {state.Needs{CPU: 500}, state.Inventory{Accepts: open}, "500m CPU is requested"},
		"cordoned":        {state.Needs{}, state.Inventory{Accepts: open, Cordoned: true}, "cordoned"},
		"tainted":         {state.Needs{}, state.Inventory{Accepts: open, Taints: []state.Taint{{Key: "gpu", Effect: state.NoSchedule}}}, "gpu"},
		"negative":        {state.Needs{CPU: -1}, state.Inventory{Accepts: open}, "can't leave"},
		"affinity":        {beside("db"), state.Inventory{Accepts: open}, "db"},
		"unseen affinity": {beside("dns"), state.Inventory{Accepts: open}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			d, _ := twoClusters(t, func(k map[string]*fakeKubelet) {
				k["a1"].inventory.Pods = []state.Pod{kubeletPod("web", "10.0.0.1", test.needs), kubeletPod("db", "10.0.0.2", state.Needs{})}
				k["b1"].inventory = test.target
			})
			v, err := d.View(t.Context())
			require.NoError(t, err)
			web, _ := v.Pod("web.shop.a")
			fit := state.Schedule(v, state.Request{Pod: &web, To: "b1"}).Nodes[0]
			require.Equal(t, test.refusal == "", fit.Fits, fit.Reasons)
			require.Contains(t, fit.Reasons[0], test.refusal)
		})
	}
}

func TestANodeSpeaksOnlyForItself(t *testing.T) {
	web := kubeletPod("web", "10.0.0.1", state.Needs{})
	d, _ := twoClusters(t, func(k map[string]*fakeKubelet) {
		k["a1"].inventory.Pods = []state.Pod{web, kubeletPod("twin", "10.0.0.1", state.Needs{}), kubeletPod("foreign", "10.1.0.1", state.Needs{}), {}}
		k["a2"].err = errors.New("connection refused")
		k["b1"].inventory.Pods = []state.Pod{kubeletPod("web", "10.1.0.1", state.Needs{Pinned: "forged"}), kubeletPod("misnamed", "10.1.0.2", state.Needs{})}
	})
	v, err := d.View(t.Context())
	require.NoError(t, err)
	require.Equal(t, []state.Pod{web}, v.Pods())
	require.Empty(t, d.Proposer.View().Pods(), "nothing is committed")
	require.Empty(t, v.Unlisted("a1"))
	require.Contains(t, v.Unlisted("a2"), "connection refused")
	require.NotEmpty(t, v.Unlisted("a3"))
	require.Empty(t, state.Schedule(v, state.Request{Pod: &web, To: "a"}).Node)
}

func TestRequestsReachTheKubelet(t *testing.T) {
	d, kubelets := twoClusters(t, func(map[string]*fakeKubelet) {})
	require.NoError(t, d.Cordon(t.Context(), "a3", true))
	require.Equal(t, "node-a3 true", <-kubelets["a1"].calls, "another agent acts for one that is down")

	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		assert.Equal(t, "web.shop.a b1 g", <-kubelets["a1"].calls)
	}()
	_, err := d.Move(ctx, kubeletPod("web", "10.0.0.1", state.Needs{}), "b1", api.MoveOptions{Group: "g"}, nil)
	require.ErrorContains(t, err, "it was undone", "a cancelled move still reports its outcome")
}

func TestAStatefulSetCrossesInTheOrderThatItsClusterAllows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c crossings
		var moves sync.WaitGroup
		next, queued := 0, make(chan struct{})
		pod := func(ordinal int) state.Pod { return kubeletPod(fmt.Sprint("db-", ordinal), "10.0.0.1", state.Needs{}) }
		for _, ordinal := range []int{2, 7, 1, 0} {
			moves.Go(func() {
				_, err := c.run(t.Context(), pod(ordinal), false, func() (api.Report, error) {
					if <-queued; ordinal != next {
						return api.Report{}, api.Errorf(api.FailedPrecondition, "", "it would leave a gap")
					}
					next++
					return api.Report{}, nil
				})
				assert.Equal(t, ordinal == 7, err != nil, ordinal)
			})
			synctest.Wait()
		}
		_, err := c.run(t.Context(), pod(3), true, nil)
		require.ErrorContains(t, err, "one at a time")
		close(queued)
		moves.Wait()
		require.Empty(t, c.queues)

		require.Error(t, CheckCrossingTogether([]state.Pod{pod(0), pod(1)}))
		require.NoError(t, CheckCrossingTogether([]state.Pod{pod(0), {}, {}}))
	})
}
