package policy

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/agent/internal/network/follow"
	"github.com/drover-mesh/drover/agent/internal/sys/nft"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// scopeTimeout limits the wait for the API server's first lists. Later ones come from memory.
	scopeTimeout = 30 * time.Second
	// scopeRest limits the work that a cluster with ever-changing pods causes.
	scopeRest = 200 * time.Millisecond
)

// Kubelet enforces the NetworkPolicies of a node's Kubernetes cluster for moved pods. It is a hook of their moves.
type Kubelet struct {
	Node     string
	State    follow.State
	Policies kube.Policies
	File     string // keeps the last scope
	Log      *slog.Logger

	wake   task.Signal
	moving sync.Map // of kube.Move, by ID; the end of a move must not wait for mu, and so for the API server

	mu      sync.Mutex
	applied *clusterPlan // nil until the first is installed; the previous agent's table works until then
	stamp   nft.Stamp
}

// clusterPlan is what the table of a Kubernetes node depends on.
type clusterPlan struct {
	kube.PolicyScope
	arriving map[string]netip.Addr // see [plan]
}

// Wake makes Run look for changes.
func (k *Kubelet) Wake() { k.wake.Notify() }

// Run keeps the table current until ctx ends.
func (k *Kubelet) Run(ctx context.Context) {
	task.Loop{
		Wake: task.On(k.State.Watch(ctx), k.wake.Watch(ctx)), Rest: scopeRest, Failed: task.LogOnce(k.Log.Error, "could not set up NetworkPolicies for moved pods; retrying"),
	}.Run(ctx, k.sync)
}

func (k *Kubelet) sync(ctx context.Context) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, scopeTimeout)
	defer cancel()
	var moving []kube.Move
	for _, m := range k.moving.Range {
		moving = append(moving, m.(kube.Move))
	}
	v := k.State.View()
	repaired := k.repair() // first, because the API server may be down
	scope, err := k.Policies.Scope(ctx, v, moving)
	if err != nil {
		return errors.Join(err, repaired)
	}
	s := clusterPlan{PolicyScope: scope}
	if len(scope.Policies) > 0 {
		s.arriving = arrivingAt(k.Node, v)
	}
	if k.applied != nil && reflect.DeepEqual(s, *k.applied) {
		return repaired
	}
	if err := k.install(s); err != nil {
		return err
	}
	if err := saveScope(k.File, scope); err != nil {
		k.Log.Warn("could not save the NetworkPolicies for the next agent", "err", errors.Join(err, os.Remove(k.File)))
	}
	return nil
}

// repair installs the last plan again, of this agent or the previous one, if a firewall's reload has changed the table.
func (k *Kubelet) repair() error {
	if k.applied == nil {
		scope, err := loadScope(k.File)
		if errors.Is(err, os.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		return k.install(clusterPlan{PolicyScope: scope})
	}
	if k.stamp.Matches(0, Table) {
		return nil
	}
	return k.install(*k.applied)
}

func (k *Kubelet) install(s clusterPlan) error {
	stamp, err := installScope(s)
	if err != nil {
		return fmt.Errorf("writing the nftables table %s: %w", Table, err)
	}
	k.applied, k.stamp = &s, stamp
	return nil
}

// Check finds nothing: the cluster's own checks cover its policies.
func (*Kubelet) Check(context.Context, kube.Move, migrate.Role) (kube.Findings, error) {
	return kube.Findings{}, nil
}

// Begin returns once the policies are in force for the pod's device on this node.
func (k *Kubelet) Begin(ctx context.Context, m kube.Move, _ migrate.Role) error {
	k.moving.Store(m.ID, m)
	if err := k.sync(ctx); err != nil {
		return fmt.Errorf("the pod must not move without its NetworkPolicies: %w", err)
	}
	return nil
}

// Finish leaves the pod to the mesh's state, which knows it by now.
func (k *Kubelet) Finish(_ context.Context, m kube.Move, _ migrate.Role, _ bool) error {
	k.moving.Delete(m.ID)
	k.Wake()
	return nil
}

// installScope makes the table match a scope, in one transaction.
func installScope(s clusterPlan) (nft.Stamp, error) {
	if len(s.Policies) == 0 {
		return "", nft.Remove(0, Table)
	}
	p := plan{namespaces: map[string]labels.Set{}, arriving: s.arriving}
	for _, policy := range s.Policies {
		manifest, err := json.Marshal(policy)
		if err != nil {
			return "", err
		}
		p.policies = append(p.policies, state.Object{Namespace: policy.Namespace, Name: policy.Name, Manifest: manifest})
	}
	for name, set := range s.Namespaces {
		p.namespaces[name] = set
	}
	for _, uid := range slices.Sorted(maps.Keys(s.Moved)) {
		p.pods = append(p.pods, podOf(uid, s.Moved[uid]))
	}
	all := slices.Clone(p.pods)
	for _, pod := range s.Others {
		all = append(all, podOf("", pod))
	}
	w, err := rewrite(0)
	if err != nil {
		return "", err
	}
	t := table{writer: w, plan: p}
	t.addFamily(netip.PrefixFrom(netip.IPv4Unspecified(), 0))
	t.addMoved(compile(p.policies, all, p.namespaces))
	stamp := w.Stamp()
	return stamp, w.commit()
}

func podOf(uid string, object corev1.Pod) catalog.Pod {
	pod := catalog.Pod{UID: uid, Name: object.Name, Namespace: object.Namespace, Labels: object.Labels}
	if addr, err := netip.ParseAddr(object.Status.PodIP); err == nil && addr.Is4() {
		pod.Addrs = []netip.Addr{addr}
	}
	for _, c := range object.Spec.Containers {
		pod.Ports = append(pod.Ports, c.Ports...)
	}
	return pod
}

// addMoved checks a moved pod's packets at its device, and where they enter or leave the overlay in this cluster. So the policies hold
// for the traffic with this cluster even if the pod has left it. All other packets are left to the cluster's own enforcer.
func (t *table) addMoved(ingress, egress []allowList) {
	f := t.families[0]
	moved := func(lists []allowList) []allowList {
		return slices.DeleteFunc(lists, func(l allowList) bool { return l.pods[0].UID == "" }) // moved pods come first
	}
	in, out := t.newConnections("ingress"), t.newConnections("egress")
	t.Rule(in, t.dispatch(f.Header, f.DestinationOffset, t.addLists(in.Name, moved(ingress))))
	t.Rule(out, t.dispatch(f.Header, f.SourceOffset, t.addLists(out.Name, moved(egress))))

	var addrs []netip.Addr
	forged := t.Chain(sourcesChain, nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRaw, 0)
	t.Rule(forged, f.sendersOwn(f.SourceOffset), nft.Accept())
	for _, pod := range t.pods {
		addrs = append(addrs, pod.Addrs...)
		t.Rule(forged, nft.Input(eq, route.DeviceOf(pod.UID)), nft.Drop())
	}
	from, to := t.within(f.Header, f.SourceOffset, setOf(addrs...)), t.within(f.Header, f.DestinationOffset, setOf(addrs...))
	t.Rule(t.filter("egress-forward", nftables.ChainHookForward), from, jump(out.Name))
	t.Rule(t.filter("egress-input", nftables.ChainHookInput), from, jump(out.Name))
	forward := t.filter("ingress-forward", nftables.ChainHookForward)
	t.Rule(forward, nft.Input(eq, route.Device), nft.Output(eq, route.Device), nft.Accept()) // in transit
	replies := t.chain("replies")                                                            // UDP answers that the source of a move forwards; only it knows the questions
	t.addArrivals(replies)
	t.Rule(forward, nft.DestinationPort(unix.IPPROTO_UDP, expr.CmpOpGte, firstEphemeralPort), jump(replies.Name))
	t.Rule(forward, to, jump(in.Name))
	output := t.filter("ingress-output", nftables.ChainHookOutput)
	probes := []expr.Any{ // IPVS sends other pods' packets through this hook too
		&expr.Fib{Register: 1, FlagSADDR: true, ResultADDRTYPE: true}, &expr.Cmp{Op: eq, Register: 1, Data: binary.NativeEndian.AppendUint32(nil, unix.RTN_LOCAL)},
	}
	t.Rule(output, to, nft.Output(neq, route.Device), probes, nft.Accept())
	t.Rule(output, to, jump(in.Name))
}
