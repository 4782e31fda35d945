// Package controller carries out Migrations, and runs the other controllers of a Kubernetes node.
//
// Every agent runs it. The agent of a pod's node moves that pod. One leader per cluster does the work that has no node: it ends
// Migrations that no agent can take, expands selectors, removes expired Migrations, and keeps EndpointSlices for pods that left.
package controller

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/scheme"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/record"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/config"
	crcontroller "sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/endpoints"
	"github.com/drover-mesh/drover/internal/kube/eviction"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	// leaseName is the Lease in drover's namespace that the leader holds.
	leaseName = "drover-leader"
	// requestTimeout limits each request that is not a watch.
	requestTimeout = 15 * time.Second
	// restartDelay is the pause before a controller that has stopped starts again.
	restartDelay = 2 * time.Second
)

// Config says where the controllers run.
type Config struct {
	REST *rest.Config
	Self kube.Place
	// Namespace is drover's own.
	Namespace string
	// WebhookAddr is the host and port on which the eviction webhook listens. If it is empty, there is no webhook.
	WebhookAddr string
	// ShareCache is given the cache of this node's pods, again whenever its controller restarts.
	ShareCache func(client.Reader)
}

// Run runs the controllers until ctx ends. It returns an error only for an invalid configuration: a controller that loses the
// API server or the Lease starts again, and moves go on meanwhile.
func Run(ctx context.Context, c Config, mesh kube.Mesh, log *slog.Logger) error {
	logger := logr.FromSlogHandler(quiet{log.Handler()})
	ctx = logr.NewContext(ctx, logger)
	types := runtime.NewScheme()
	if err := errors.Join(scheme.AddToScheme(types), v1alpha1.AddToScheme(types)); err != nil {
		return err
	}
	watching := rest.CopyConfig(c.REST)
	watching.QPS, watching.Burst, watching.Timeout = 50, 100, 0
	requests := rest.CopyConfig(watching)
	requests.Timeout = requestTimeout
	direct, err := client.New(requests, client.Options{Scheme: types})
	if err != nil {
		return err
	}
	core, err := typedcorev1.NewForConfig(requests)
	if err != nil {
		return err
	}
	events := record.NewBroadcaster(record.WithContext(ctx))
	defer events.Shutdown()
	events.StartRecordingToSink(&typedcorev1.EventSinkImpl{Interface: core.Events("")})
	s := store{Client: direct, events: events.NewRecorder(types, corev1.EventSource{Component: "drover", Host: c.Self.Node})}

	// A manager can't be started twice, and stops when it loses the Lease. So the leader's controllers have one of their own.
	runManager := func(o manager.Options, setUp func(manager.Manager) error) error {
		o.Scheme, o.Logger, o.Metrics = types, logger, metrics.Options{BindAddress: "0"}
		o.Controller = config.Controller{SkipNameValidation: new(true)}
		o.Cache.DefaultTransform, o.GracefulShutdownTimeout = cache.TransformStripManagedFields(), new(2*time.Second)
		mgr, err := manager.New(watching, o)
		if err != nil {
			return err
		}
		if err := setUp(mgr); err != nil {
			return err
		}
		return mgr.Start(ctx)
	}
	node := newNode(ctx, s, c.Self, mesh, log)
	defer node.running.Wait()
	var all sync.WaitGroup
	defer all.Wait()
	keepRunning := func(name string, run func() error) {
		all.Go(func() { restart(ctx, log.With("controller", name), run) })
	}

	keepRunning("node", func() error {
		ownPods := map[client.Object]cache.ByObject{&corev1.Pod{}: {Field: fields.OneTermEqualSelector("spec.nodeName", c.Self.Node)}}
		return runManager(manager.Options{Cache: cache.Options{ByObject: ownPods}}, func(mgr manager.Manager) error {
			c.ShareCache(mgr.GetCache())
			return errors.Join(node.addTo(mgr), (&readiness{pods: mgr.GetCache(), self: c.Self, mesh: mesh}).addTo(mgr))
		})
	})
	keepRunning("leader", func() error {
		return runManager(manager.Options{
			LeaderElection: true, LeaderElectionID: leaseName, LeaderElectionNamespace: c.Namespace, LeaderElectionReleaseOnCancel: true,
			Cache: cache.Options{ByObject: map[client.Object]cache.ByObject{&discoveryv1.EndpointSlice{}: {Label: endpoints.Selector()}}},
		}, func(mgr manager.Manager) error {
			l := &leader{store: s, cache: mgr.GetCache(), cluster: c.Self.Cluster, mesh: mesh, since: sync.OnceValue(time.Now)}
			return errors.Join(l.addTo(mgr), endpoints.AddTo(mgr, retries(), direct, c.Self.Cluster, mesh))
		})
	})
	if c.WebhookAddr != "" {
		keepRunning("eviction", func() error { return eviction.Serve(ctx, c.WebhookAddr, direct, c.Namespace, mesh, log) })
	}
	return nil
}

// restart calls run again whenever it returns, until ctx ends.
func restart(ctx context.Context, log *slog.Logger, run func() error) {
	failed := task.LogOnce(log.Warn, "a Kubernetes controller has stopped and will start again")
	task.Loop{Every: restartDelay, Rest: restartDelay, Failed: failed}.Run(ctx, func(context.Context) error { return run() })
}

// retries limits a controller's backoff. The default grows to 16 minutes, which would outlast an outage by as much.
func retries() crcontroller.Options {
	return crcontroller.Options{RateLimiter: workqueue.NewTypedItemExponentialFailureRateLimiter[reconcile.Request](50*time.Millisecond, 10*time.Second)}
}
