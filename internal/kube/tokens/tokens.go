// Package tokens keeps a moved pod's service account token valid.
//
// The kubelet's token is bound to the Pod object, which a move deletes. Clients read the file again only once a minute, so the old
// object is held that long by a finalizer.
//
// Clients never read the API server's address and CA again. So a pod in another cluster stays a client of its home: its token volume
// shows a Secret, which drover fills with home's CA and a token from home. That token is bound to an empty Secret at home, whose
// deletion revokes it. Drover may not list Secrets, so it keeps a record of each in its own namespace.
package tokens

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

// Keeper implements [kube.Part] and [kube.Tokens].
type Keeper struct {
	client    client.Client
	namespace string
	log       *slog.Logger
	wake      chan struct{} // makes Run look for work

	start   sync.Once
	started chan struct{} // closed when Run has set the fields below
	cluster string
	mesh    kube.TokenMesh
}

// New returns a Keeper that saves its records in drover's namespace. The client must not cache.
func New(c client.Client, namespace string, log *slog.Logger) *Keeper {
	return &Keeper{client: c, namespace: namespace, log: log, wake: make(chan struct{}, 1), started: make(chan struct{})}
}

func (k *Keeper) awaitStart(ctx context.Context) error {
	select {
	case <-k.started:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("waiting for this node to join the mesh: %w", ctx.Err())
	}
}

func (k *Keeper) wakeUp() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// Plan warns of the tokens that the move doesn't keep valid.
func (k *Keeper) Plan(_ context.Context, m *kube.Move) (f kube.Findings, _ error) {
	for _, v := range m.Pod.Spec.Volumes {
		for _, t := range tokensOf(v) {
			if t.Audience != "" && m.CrossesClusters() {
				f.Warnings = append(f.Warnings, fmt.Sprintf(
					"volume %s has a token for the audience %q, which the target's cluster issues after the move: that audience must trust it", v.Name, t.Audience))
			}
		}
	}
	return f, nil
}

// Check warns if the token that a client has cached can't be kept valid.
func (k *Keeper) Check(ctx context.Context, m kube.Move) (f kube.Findings, _ error) {
	if usesPodToken(m) && m.Replaces() {
		f.Warnings = append(f.Warnings, fmt.Sprintf(
			"the pod talks to the API server, and its token ends with its Pod object, which the move replaces: "+
				"new requests as service account %s can fail with 401 until it reads the token file again (client-go: within a minute)",
			m.Pod.Spec.ServiceAccountName))
	}
	if m.APIClient && m.CrossesClusters() {
		if err := k.awaitStart(ctx); err != nil {
			return f, err
		}
		if v := k.mesh.View(); apiService(v, m.Home) != apiService(v, m.Target.Cluster) {
			f.Warnings = append(f.Warnings, fmt.Sprintf(
				"the pod stays a client of the API server of cluster %s at %s: a container that restarts gets another address in "+
					"KUBERNETES_SERVICE_HOST, where its token is not valid", m.Home, apiService(v, m.Home)))
		}
	}
	if _, err := withOwnTokens(m.Pod); err != nil {
		f.Refuse(err.Error(), "remove the annotation")
	}
	return f, nil
}

func apiService(v state.View, cluster string) netip.AddrPort {
	for _, n := range v.Nodes() {
		if n.Kubernetes != nil && n.Kubernetes.Cluster == cluster {
			return n.Kubernetes.APIService
		}
	}
	return netip.AddrPort{}
}

// usesPodToken reports whether the pod may have cached a token that is bound to the source's Pod object.
func usesPodToken(m kube.Move) bool {
	return m.APIClient && m.Source.Cluster == m.Home && lifetime(m.Pod) > 0
}

// Begin holds the source's Pod object, if its token is in use and its name is not needed.
func (k *Keeper) Begin(ctx context.Context, m kube.Move) error {
	if !usesPodToken(m) || m.Replaces() {
		return nil
	}
	return k.setHold(ctx, m.Pod, true)
}

// Abort undoes Begin.
func (k *Keeper) Abort(ctx context.Context, m kube.Move) error {
	if !usesPodToken(m) || m.Replaces() {
		return nil
	}
	return k.setHold(ctx, m.Pod, false)
}

// Retire leaves the source's Pod object and Secret to Run.
func (k *Keeper) Retire(context.Context, kube.Move) error {
	k.wakeUp()
	return nil
}

// Create gives a pod that leaves its home a token from there, and one that returns the kubelet's token again.
func (k *Keeper) Create(ctx context.Context, m kube.Move, pod *corev1.Pod) error {
	dropHold(pod)
	if m.CrossesClusters() {
		if err := k.freeName(ctx, pod); err != nil {
			return err
		}
	} else if m.Target.Cluster != m.Home { // it keeps its Secret
		return nil
	}
	own, err := withOwnTokens(pod)
	if err != nil {
		return err
	}
	*pod = *own
	if m.Target.Cluster == m.Home || lifetime(pod) == 0 {
		return nil
	}
	if err := k.awaitStart(ctx); err != nil {
		return err
	}
	r := record{Move: m.ID, UID: m.UID, Namespace: pod.Namespace, Index: k.mesh.View().Index()}
	token, err := k.mesh.HomeToken(ctx, m.UID)
	if err != nil {
		return fmt.Errorf("getting a service account token from the pod's home cluster %s: %w", m.Home, err)
	}
	if err := k.save(ctx, r); err != nil {
		return err
	}
	if err := k.store(ctx, r, token); err != nil {
		return err
	}
	k.wakeUp()
	return useSecret(pod, r.name())
}

// Discard removes the Secret that Create has made. Home revokes the token when it sees that the move has ended.
func (k *Keeper) Discard(ctx context.Context, m kube.Move) error {
	if !m.CrossesClusters() || m.Target.Cluster == m.Home {
		return nil
	}
	return k.remove(ctx, record{Move: m.ID, Namespace: m.Pod.Namespace})
}

// Activate does nothing: Run renews the tokens of the pods on this node.
func (k *Keeper) Activate(context.Context, kube.Move) error { return nil }
