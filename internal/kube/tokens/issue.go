package tokens

import (
	"context"
	"fmt"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

// Issue implements [kube.Tokens]. The service account is the one that the pod had when it left this cluster: the caller has no say.
func (k *Keeper) Issue(ctx context.Context, v state.View, pod state.Pod) (kube.Token, error) {
	r, err := k.grant(ctx, v, pod)
	if err != nil {
		return kube.Token{}, err
	}
	return k.request(ctx, r.Namespace, r.ServiceAccount, r.Lifetime, "Secret", r.name())
}

// request returns a token of this cluster that is valid while an object exists.
func (k *Keeper) request(ctx context.Context, namespace, serviceAccount string, lifetime time.Duration, kind, name string) (kube.Token, error) {
	var ca corev1.ConfigMap
	if err := k.client.Get(ctx, client.ObjectKey{Namespace: k.namespace, Name: rootCA}, &ca); err != nil {
		return kube.Token{}, fmt.Errorf("reading the cluster's CA: %w", err)
	}
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{
		ExpirationSeconds: new(int64(lifetime / time.Second)),
		BoundObjectRef:    &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: kind, Name: name},
	}}
	account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: serviceAccount}}
	if err := k.client.SubResource("token").Create(ctx, account, request); err != nil {
		return kube.Token{}, fmt.Errorf("requesting a token for the service account %s/%s: %w", namespace, serviceAccount, err)
	}
	return kube.Token{Token: request.Status.Token, CA: ca.Data[caKey], Expires: request.Status.ExpirationTimestamp.Time}, nil
}

// grant returns the record under which a pod gets tokens. It is made while the pod is leaving, and never later, so an administrator
// can revoke the pod's access by deleting the Secret.
func (k *Keeper) grant(ctx context.Context, v state.View, pod state.Pod) (record, error) {
	if clusterOf(v, pod.Node) == pod.Kubernetes.Home() {
		return k.newGrant(ctx, v, pod)
	}
	records, err := k.records(ctx, client.MatchingLabels{recordLabel: pod.UID})
	var latest record
	for _, r := range records {
		if r.Home && r.Index > latest.Index {
			latest = r
		}
	}
	if err == nil && !latest.Home {
		err = fmt.Errorf("pod %s left cluster %s without a token", pod.Name, pod.Kubernetes.Home())
	}
	return latest, err
}

func (k *Keeper) newGrant(ctx context.Context, v state.View, pod state.Pod) (record, error) {
	move, _ := v.Migration(pod.Migration)
	if move.Phase != state.Reserved || clusterOf(v, move.Target) == pod.Kubernetes.Home() {
		return record{}, fmt.Errorf("pod %s is not leaving its home cluster", pod.Name)
	}
	var object corev1.Pod
	if err := k.client.Get(ctx, client.ObjectKey{Namespace: pod.Kubernetes.Namespace, Name: pod.Kubernetes.Name}, &object); err != nil {
		return record{}, err
	}
	r := record{
		Move: move.ID, UID: pod.UID, Namespace: object.Namespace, Index: v.Index(), Home: true,
		ServiceAccount: object.Spec.ServiceAccountName, Lifetime: lifetime(&object), Epoch: pod.Epoch,
	}
	if object.Status.PodIP != pod.Addr.String() || r.Lifetime == 0 {
		return record{}, fmt.Errorf("the Pod object %s/%s has no token, or is not that of pod %s", object.Namespace, object.Name, pod.Name)
	}
	if err := k.save(ctx, r); err != nil {
		return record{}, err
	}
	k.wakeUp()
	return r, client.IgnoreAlreadyExists(k.client.Create(ctx, r.secret()))
}

// clusterOf returns the cluster of a node of the mesh, or "".
func clusterOf(v state.View, node string) string {
	if n, _ := v.Node(node); n.Kubernetes != nil {
		return n.Kubernetes.Cluster
	}
	return ""
}
