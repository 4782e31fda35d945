package tokens

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

const (
	idleInterval  = 5 * time.Minute
	retryInterval = 10 * time.Second
	passTimeout   = 2 * time.Minute
	maxRenewal    = time.Hour
)

// schedule finds out when the next pass is needed.
type schedule struct{ now, next time.Time }

// due reports whether a time has come. If not, there will be a pass then.
func (s *schedule) due(at time.Time) bool {
	if at.After(s.now) && at.Before(s.next) {
		s.next = at
	}
	return !at.After(s.now)
}

// Run implements [kube.Tokens]. All nodes of a cluster revoke tokens and release Pod objects; a pod's own node renews its token.
func (k *Keeper) Run(ctx context.Context, cluster string, mesh kube.TokenMesh) {
	k.start.Do(func() {
		k.cluster, k.mesh = cluster, mesh
		close(k.started)
	})
	changes, timer := mesh.Watch(ctx), time.NewTimer(0)
	defer timer.Stop()
	for seen := ""; ; {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-k.wake:
		case <-changes:
			if k.crossingPods(mesh.View()) == seen {
				continue
			}
		}
		seen = k.crossingPods(mesh.View())
		next, err := k.pass(ctx, time.Now())
		if err != nil && ctx.Err() == nil {
			k.log.Warn("keeping the tokens of moved pods", "err", err)
		}
		timer.Reset(time.Until(next))
	}
}

// crossingPods describes the pods that have crossed, or are crossing, this cluster's border. Other changes of the mesh cause no API requests.
func (k *Keeper) crossingPods(v state.View) string {
	var b strings.Builder
	for _, pod := range v.Pods() {
		if pod.Kubernetes == nil {
			continue
		}
		move, _ := v.Migration(pod.Migration)
		clusters := slices.Concat(pod.Kubernetes.Clusters, []string{clusterOf(v, pod.Node), clusterOf(v, move.Target)})
		foreign := func(c string) bool { return c != "" && c != pod.Kubernetes.Home() }
		if slices.ContainsFunc(clusters, foreign) && slices.Contains(clusters, k.cluster) {
			fmt.Fprintln(&b, pod.UID, pod.Node, pod.Migration)
		}
	}
	return b.String()
}

// pass does what is due, and returns when to look again.
func (k *Keeper) pass(ctx context.Context, now time.Time) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	s := &schedule{now: now, next: now.Add(idleInterval)}
	errs := []error{k.releasePods(ctx, s)}
	records, err := k.records(ctx, client.HasLabels{recordLabel})
	for _, r := range records {
		if err := k.tend(ctx, r, s); err != nil {
			errs = append(errs, fmt.Errorf("%s/%s: %w", r.Namespace, r.name(), err))
		}
	}
	if err = errors.Join(append(errs, err)...); err != nil {
		s.due(now.Add(retryInterval))
	}
	return s.next, err
}

// tend renews or removes one Secret.
func (k *Keeper) tend(ctx context.Context, r record, s *schedule) error {
	v := k.mesh.View()
	pod, exists := v.PodByUID(r.UID)
	here := clusterOf(v, pod.Node) == k.cluster
	switch {
	case v.Index() < r.Index:
		s.due(s.now.Add(retryInterval))
	case !exists && !r.Home:
		return k.tendLocal(ctx, r, s)
	case !exists:
		return k.remove(ctx, r)
	case !r.RevokeAt.IsZero():
		if s.due(r.RevokeAt) {
			return k.remove(ctx, r)
		}
	case !r.Home && here && pod.Node == k.mesh.Node() && s.due(r.RenewAt):
		s.due(s.now.Add(retryInterval)) // to read the new time
		token, err := k.mesh.HomeToken(ctx, r.UID)
		if err != nil {
			return err
		}
		return k.store(ctx, r, token)
	case pod.Migration != "": // it may yet return to where it was
	case !r.Home && !here, r.Home && here && pod.Epoch == r.Epoch: // it has moved on, or never left
		return k.remove(ctx, r)
	case r.Home && here: // it has come home, and may have the token cached
		r.RevokeAt = s.now.Add(holdTime)
		s.due(r.RevokeAt)
		return client.IgnoreNotFound(k.save(ctx, r))
	}
	return nil
}

// tendLocal looks after the Secret of a pod that has left the mesh. Usually it has ended. But after a reboot its Pod object starts
// again in a new sandbox, as an ordinary pod of this cluster. Its volumes can't be changed, so the Secret gets this cluster's token.
func (k *Keeper) tendLocal(ctx context.Context, r record, s *schedule) error {
	var pods corev1.PodList
	if err := k.client.List(ctx, &pods, client.InNamespace(r.Namespace)); err != nil {
		return err
	}
	i := slices.IndexFunc(pods.Items, func(pod corev1.Pod) bool {
		ended := pod.DeletionTimestamp != nil || pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
		return !ended && mounts(&pod, r.name())
	})
	if i < 0 {
		return k.remove(ctx, r)
	}
	pod := &pods.Items[i]
	if !r.Local {
		s.due(s.now.Add(retryInterval)) // its status may not say yet that it has ended
	}
	if !k.isMine(pod) || lifetime(pod) == 0 || r.Local && !s.due(r.RenewAt) {
		return nil
	}
	token, err := k.request(ctx, pod.Namespace, pod.Spec.ServiceAccountName, lifetime(pod), "Pod", pod.Name)
	if err != nil {
		return err
	}
	r.Local = true
	s.due(s.now.Add(retryInterval))
	return k.store(ctx, r, token)
}

// isMine reports whether a Pod is on this node.
func (k *Keeper) isMine(pod *corev1.Pod) bool {
	self, _ := k.mesh.View().Node(k.mesh.Node())
	return self.Kubernetes != nil && pod.Spec.NodeName == self.Kubernetes.Name
}

// store writes a token into its Secret, from which the kubelet updates the pod's volume.
func (k *Keeper) store(ctx context.Context, r record, token kube.Token) error {
	secret := r.secret()
	secret.Data = map[string][]byte{tokenKey: []byte(token.Token), caKey: []byte(token.CA)}
	if err := k.write(ctx, secret); err != nil {
		return err
	}
	r.RenewAt = time.Now().Add(min(max(time.Until(token.Expires)/3, time.Minute), maxRenewal))
	return k.save(ctx, r)
}
