// Package policies finds the network policies that concern moved pods. It implements [kube.Policies].
package policies

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/task"
)

// Watcher watches a kind of object only from the time that a moved pod needs it.
type Watcher struct {
	self     kube.Place
	api      client.Client
	metadata metadata.Interface
	log      *slog.Logger
	// list reads from a cache.
	list func(context.Context, client.Object, client.ObjectList) error

	cache   cache.Cache
	watched sync.Map // the informers that notify changes
	changes task.Signal
}

// New returns the Watcher of a node. It does not contact the API server. api must not read from a cache.
func New(connection *rest.Config, api client.Client, self kube.Place, log *slog.Logger) (w *Watcher, err error) {
	w = &Watcher{self: self, api: api, log: log}
	w.list = w.listCached
	if w.metadata, err = metadata.NewForConfig(connection); err != nil {
		return nil, err
	}
	watching := rest.CopyConfig(connection)
	watching.Timeout = 0
	w.cache, err = cache.New(watching, cache.Options{Mapper: api.RESTMapper(), DefaultTransform: reduce})
	return w, err
}

// Run implements [kube.Policies].
func (w *Watcher) Run(ctx context.Context, mesh kube.Viewer, changed func(), unenforced func(pods int)) {
	var all sync.WaitGroup
	defer all.Wait()
	changes := w.changes.Watch(ctx)
	all.Go(func() {
		if err := w.cache.Start(ctx); err != nil {
			w.log.Error("could not watch NetworkPolicies", "err", err)
		}
	})
	all.Go(func() { w.reportOthers(ctx, mesh, unenforced) })
	for ctx.Err() == nil {
		changed()
		select {
		case <-changes:
		case <-ctx.Done():
		}
	}
}

func (w *Watcher) listCached(ctx context.Context, kind client.Object, into client.ObjectList) error {
	if !w.cache.WaitForCacheSync(ctx) {
		return errors.New("the API server has not listed the cluster's policies, namespaces and pods yet")
	}
	informer, err := w.cache.GetInformer(ctx, kind)
	if err != nil {
		return err
	}
	if _, watched := w.watched.LoadOrStore(informer, true); !watched {
		notify := func(any) { w.changes.Notify() }
		handler := toolscache.ResourceEventHandlerFuncs{AddFunc: notify, DeleteFunc: notify, UpdateFunc: func(_, _ any) { w.changes.Notify() }}
		if _, err := informer.AddEventHandler(handler); err != nil {
			return err
		}
	}
	return w.cache.List(ctx, into)
}

// reduce keeps what policies can refer to, because every node may hold all pods of its cluster.
func reduce(object any) (any, error) {
	pod, ok := object.(*corev1.Pod)
	if !ok {
		return cache.TransformStripManagedFields()(object)
	}
	out := reduced(pod)
	out.ResourceVersion = pod.ResourceVersion
	return &out, nil
}

// reduced leaves out the address of a pod that has none of its own, or no longer.
func reduced(pod *corev1.Pod) corev1.Pod {
	out := corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name, Labels: pod.Labels}}
	if !pod.Spec.HostNetwork && pod.Status.Phase != corev1.PodSucceeded && pod.Status.Phase != corev1.PodFailed {
		out.Status.PodIP = pod.Status.PodIP
	}
	for _, containers := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for _, c := range containers {
			if len(c.Ports) > 0 {
				out.Spec.Containers = append(out.Spec.Containers, corev1.Container{Ports: c.Ports})
			}
		}
	}
	return out
}
