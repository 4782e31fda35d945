//go:build root && observability

package browser

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
)

// application serves applied objects, and the use of a mesh's pods.
type application struct {
	droverv1connect.UnimplementedObjectsHandler
	droverv1connect.UnimplementedUsageHandler
	pods       []api.Pod
	objects    []*droverv1.StoredObject
	noCronJobs atomic.Bool
}

func (a *application) ListObjects(_ context.Context, req *droverv1.ListObjectsRequest) (*droverv1.ListObjectsResponse, error) {
	kind := req.GetFilter().GetKind()
	if kind == "CronJob" && a.noCronJobs.Load() {
		return nil, connect.NewError(connect.CodeInvalidArgument, errors.New("unknown kind"))
	}
	return &droverv1.ListObjectsResponse{
		Objects: slices.DeleteFunc(slices.Clone(a.objects), func(o *droverv1.StoredObject) bool { return o.GetObject().GetKind() != kind }),
	}, nil
}

func (a *application) TopPods(context.Context, *droverv1.TopPodsRequest) (*droverv1.TopPodsResponse, error) {
	resp := &droverv1.TopPodsResponse{}
	for _, p := range a.pods {
		resp.Pods = append(resp.Pods, &droverv1.PodUsage{Name: p.Name, Node: p.Node, Used: &droverv1.Resources{CpuMilli: 25, MemoryBytes: 40 << 20}})
	}
	return resp, nil
}

func (a *application) before(rest http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", rest)
	mux.Handle(droverv1connect.NewObjectsHandler(a))
	mux.Handle(droverv1connect.NewUsageHandler(a))
	return mux
}

// newShop returns a mesh with a workload of each kind. One pod of the Deployment web.shop, on amsterdam-1, is not ready.
func newShop(t *testing.T) *mesh {
	m := newMesh(t, 2, 2, 6, 0)
	pods, now := m.first.Pods, timestamppb.New(time.Now().Add(-time.Minute))
	for i, name := range []string{"web-a0c6-0.shop", "web-a0c6-1.shop", "db-0", "logs-frankfurt-1", "sum-77f1-0-0", "solo"} {
		pods[i].Name = name
		_, pods[i].Namespace, _ = strings.Cut(name, ".")
	}
	pods[0].Containers[0].Ready = false
	add := func(kind, namespace, name string, status *droverv1.ObjectStatus, service *droverv1.ServiceStatus) {
		m.app.objects = append(m.app.objects, &droverv1.StoredObject{
			Object: &droverv1.ObjectRef{Kind: kind, Namespace: namespace, Name: name}, Created: now, Status: status, Service: service,
		})
	}
	add("Deployment", "shop", "web", &droverv1.ObjectStatus{Phase: "Progressing", Desired: 2, Ready: 1, Updated: 2, Reason: "pod web-a0c6-0.shop: " + hostile}, nil)
	add("Deployment", "default", "web", &droverv1.ObjectStatus{Phase: "Ready"}, nil)
	add("StatefulSet", "default", "db", &droverv1.ObjectStatus{Phase: "Ready", Desired: 1, Ready: 1}, nil)
	add("DaemonSet", "default", "logs", &droverv1.ObjectStatus{Phase: "Ready", Desired: 1, Ready: 1}, nil)
	add("Job", "default", "sum", &droverv1.ObjectStatus{Phase: "Progressing", Desired: 3, Succeeded: 2}, nil)
	add("CronJob", "default", "backup", &droverv1.ObjectStatus{Phase: "Scheduled", Reason: "the next run is at 03:00"}, nil)
	add("Service", "shop", "web", nil, &droverv1.ServiceStatus{Type: "NodePort", ClusterIp: "10.96.0.7", Ports: []string{"80:30080/TCP"}, Endpoints: 1})
	add("Service", "default", "typo", nil, &droverv1.ServiceStatus{Type: "ClusterIP", ClusterIp: "10.96.0.8", Ports: []string{"80/TCP"}})
	add("Service", "default", "mail", nil, &droverv1.ServiceStatus{Type: "ExternalName", External: hostile})
	s := &m.first.Status
	s.Unhealthy = []api.UnhealthyObject{
		{Kind: "Deployment", Namespace: "shop", Name: "web", Reason: api.UnhealthyShortOfPods, Message: "Deployment web.shop has 1 of 2 pods ready: " + hostile},
		{Kind: "Service", Namespace: "default", Name: "typo", Reason: api.UnhealthyNoEndpoints, Message: "Service typo has no endpoints: none of its pods is ready"},
	}
	s.Problems = []string{s.Unhealthy[0].Message, s.Unhealthy[1].Message}
	m.first.Volumes = []api.Volume{{Name: "data-db-0", Node: "amsterdam-1", Pod: "db-0", SharedWith: "sum-77f1-0-0"}, {Name: "old", Node: "frankfurt-1"}}
	m.first.events = []*droverv1.Event{
		{Id: "1", Time: now, Type: "Normal", Reason: "Scaled", Kind: "deployment", Name: "web.shop", Node: "amsterdam-1", Message: "to 2 replicas"},
		{Id: "2", Time: now, Type: "Normal", Reason: "Applied", Kind: "configmap", Name: "web.shop", Node: "amsterdam-1", Message: hostile},
		{Id: "3", Time: now, Type: "Warning", Reason: "Unhealthy", Kind: "pod", Name: pods[0].Name, Node: "amsterdam-1", Message: "503: no database"},
	}
	return m
}

// awaitRow waits for a table row whose cells begin with these texts, which are separated by |.
func awaitRow(b *Tab, cells string) {
	b.t.Helper()
	b.Await(`[...document.querySelectorAll('tr')].some((r) => [...r.cells].map((c) => c.textContent).join('|').startsWith(` + "`" + cells + "`))")
}

func checkWorkloads(t *testing.T, b *Tab, m *mesh) {
	for _, row := range []string{
		"web.shop|Deployment|1/2|Short of pods|50m|80.0 MiB|", "web|Deployment|0/0|Scaled to 0|–|–|", "db|StatefulSet|1/1|Ready|25m|", "logs|DaemonSet|1/1|Ready|25m|",
		"sum|Job|2/3 done|Progressing|25m|", "backup|CronJob|–|Scheduled|", "solo|1/1|Running|0|25m|40.0 MiB|",
	} {
		awaitRow(b, row)
	}
	require.Equal(t, 1, b.Count("table[aria-label=Pods] tbody tr"), "pods without a workload")
	require.Equal(t, "web.shop", Eval[string](b, "document.querySelector('td').textContent"), "what needs attention comes first")
	inspect(t, b, "workloads")

	b.Go("#/events")
	awaitRow(b, "Time")
	b.AwaitText("td span", "configmap/web.shop")
	inspect(t, b, "object-events")
	b.Press("td a", "deployment/web.shop")
	awaitRow(b, "web-a0c6-0.shop|0/1|NotReady|")
	b.AwaitText(".feed", "no database")
	require.Equal(t, 2, b.Count(".feed li"), "its own events and its pods'")
	inspect(t, b, "workload")

	b.Press("nav a", "Services")
	awaitRow(b, "web.shop|1|NodePort|10.96.0.7||80:30080/TCP")
	awaitRow(b, "mail|–|ExternalName||"+hostile)
	b.AwaitText(".badge.bad", "None")
	inspect(t, b, "services")
	b.Press("nav a", "Volumes")
	awaitRow(b, "data-db-0|amsterdam-1|db-0, sum-77f1-0-0")
	inspect(t, b, "volumes")
	b.Press("nav a", "Nodes")
	awaitRow(b, "amsterdam-1|Ready|amsterdam|plain|3|75m|120 MiB|")

	b.Press("nav a", "Overview")
	b.AwaitText(".totals", "1 not ready")
	b.AwaitText(".chip.warn", "web-a0c6-0.shop")
	require.Equal(t, 1, b.Count(".node .dot.warn"), "the node of that pod is not green")
	inspect(t, b, "not-ready")

	m.app.noCronJobs.Store(true)
	b.Press("nav a", "Workloads")
	b.AwaitText("[role=status]", "5 workloads")
	b.Go("#/workloads?namespace=shop")
	b.AwaitText("[role=status]", "1 workload")
}
