// Package admin has the operations on drover in a whole cluster: join, doctor and uninstall. Its errors are of type [*api.Error]
// where the user can act on them.
package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/scheme"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube/install"
)

// Installation is drover in one cluster.
type Installation struct {
	client      client.Client
	core        typedcorev1.CoreV1Interface // for logs
	namespace   string
	helmRelease string // "" without Helm
	Settings    install.Settings
	// Progress is told what an operation is doing or waiting for.
	Progress func(string)
}

// Find finds drover in a cluster. With the namespace "", it looks in all namespaces.
func Find(ctx context.Context, connection *rest.Config, namespace string) (*Installation, error) {
	const what = "looking for drover"
	types := runtime.NewScheme()
	if err := errors.Join(scheme.AddToScheme(types), v1alpha1.AddToScheme(types)); err != nil {
		return nil, err
	}
	c, err := client.New(connection, client.Options{Scheme: types})
	if err != nil {
		return nil, err
	}
	var maps corev1.ConfigMapList
	err = c.List(ctx, &maps, client.InNamespace(namespace), client.MatchingLabels{install.NameLabel: install.Name},
		client.MatchingFields{"metadata.name": install.Name})
	switch {
	case err != nil:
		return nil, api.Errorf(api.Unavailable, what, "%w", err)
	case len(maps.Items) == 0:
		return nil, api.Errorf(api.NotFound, what, "it is not installed in this cluster").WithCure("install its chart; see docs/kubernetes/install.md")
	case len(maps.Items) > 1:
		return nil, api.Errorf(api.FailedPrecondition, what, "the namespaces %s and %s both have its ConfigMap", maps.Items[0].Namespace, maps.Items[1].Namespace).
			WithCure("choose one with --namespace")
	}
	found := maps.Items[0]
	in := &Installation{client: c, namespace: found.Namespace, helmRelease: found.Annotations["meta.helm.sh/release-name"], Progress: func(string) {}}
	if in.core, err = typedcorev1.NewForConfig(connection); err != nil {
		return nil, err
	}
	in.Settings, err = install.ParseSettings([]byte(found.Data[install.SettingsKey]))
	return in, err
}

func (in *Installation) key(name string) client.ObjectKey {
	return client.ObjectKey{Namespace: in.namespace, Name: name}
}

// Node is the status of one node.
type Node struct {
	Name string `json:"name"`
	install.Status
	running bool // its pod is
}

// nodes returns the nodes that have a pod of the DaemonSet. complete means that no pod is missing.
func (in *Installation) nodes(ctx context.Context) (nodes []Node, complete bool, err error) {
	var set appsv1.DaemonSet
	var pods corev1.PodList
	err = errors.Join(
		in.client.Get(ctx, in.key(install.Name), &set),
		in.client.List(ctx, &pods, client.InNamespace(in.namespace), client.MatchingLabels{install.NameLabel: install.Name, install.ComponentLabel: "node"}),
	)
	for _, pod := range pods.Items {
		if pod.Spec.NodeName != "" {
			nodes = append(nodes, Node{Name: pod.Spec.NodeName, Status: install.StatusOf(&pod), running: install.NotRunning(&pod) == ""})
		}
	}
	slices.SortFunc(nodes, func(a, b Node) int { return strings.Compare(a.Name, b.Name) })
	return nodes, len(nodes) > 0 && len(nodes) >= int(set.Status.DesiredNumberScheduled), err
}

func (in *Installation) invitation(ctx context.Context) (install.Invitation, error) {
	var secret corev1.Secret
	err := in.client.Get(ctx, in.key(install.JoinSecret), &secret)
	return install.ReadInvitation(&secret), err
}

// changeInvitation reads, changes and writes the join Secret.
func (in *Installation) changeInvitation(ctx context.Context, change func(*install.Invitation) error) error {
	return retry.RetryOnConflict(retry.DefaultRetry, func() error {
		var secret corev1.Secret
		if err := in.client.Get(ctx, in.key(install.JoinSecret), &secret); err != nil {
			return err
		}
		invitation := install.ReadInvitation(&secret)
		if err := change(&invitation); err != nil {
			return err
		}
		invitation.Write(&secret)
		return in.client.Update(ctx, &secret)
	})
}

const pollInterval = 500 * time.Millisecond

// await calls check until it is waiting for nothing, or fails. If ctx times out, the error says what it was waiting for.
func await(ctx context.Context, progress func(string), check func() (waitingFor string, err error)) error {
	for last := "the API server"; ; {
		waitingFor, err := check()
		switch {
		case ctx.Err() != nil:
		case err != nil || waitingFor == "":
			return err
		case waitingFor != last:
			last = waitingFor
			progress("waiting for " + waitingFor)
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return api.Errorf(api.Unavailable, "", "timed out waiting for %s", last)
			}
			return fmt.Errorf("waiting for %s: %w", last, ctx.Err())
		}
	}
}
