package api

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"syscall"
	"time"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
)

// Client asks an agent. All its errors are of type *Error.
type Client struct {
	target      target
	http        *http.Client
	pods        droverv1connect.PodsClient
	alarms      droverv1connect.AlarmsClient
	images      droverv1connect.ImagesClient
	mesh        droverv1connect.MeshClient
	nodes       droverv1connect.NodesClient
	migrations  droverv1connect.MigrationsClient
	containers  droverv1connect.ContainersClient
	rebalancing droverv1connect.RebalancingClient
	volumes     droverv1connect.VolumesClient
	checkpoints droverv1connect.CheckpointsClient
	archives    droverv1connect.ArchivesClient
	copies      droverv1connect.CopiesClient
	enrolment   droverv1connect.EnrolmentClient
	backups     droverv1connect.BackupsClient
	usage       droverv1connect.UsageClient
	topology    droverv1connect.TopologyClient
	users       droverv1connect.UsersClient
	siteDrains  droverv1connect.SiteDrainsClient
	support     droverv1connect.SupportClient
	groups      droverv1connect.GroupsClient
	taints      droverv1connect.TaintsClient
	upgrades    droverv1connect.UpgradesClient
	rotations   droverv1connect.RotationsClient
	networks    droverv1connect.NetworksClient
	trust       droverv1connect.TrustClient
	events      droverv1connect.EventsClient
	drills      droverv1connect.DrillsClient
	objects     droverv1connect.ObjectsClient
	workloads   droverv1connect.WorkloadsClient
	ports       droverv1connect.PortsClient
	sleeping    droverv1connect.SleepingClient
}

var _ API = (*Client)(nil)

// target is whom a client asks, for its errors.
type target struct{ name, cure string }

func peerTarget(node string) target {
	return target{name: "node " + node, cure: "drover node ls shows which nodes are alive"}
}

// NewClient returns a client of the agent that listens on a unix socket. It connects with the first request.
func NewClient(socket string) *Client {
	transport := &http.Transport{
		Protocols: cleartextHTTP2(),
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", socket)
		},
	}
	return newClient(&http.Client{Transport: transport}, "http://agent",
		target{name: "the agent at " + socket, cure: "start it with systemctl start drover-agent, or name its socket with --socket"})
}

func newClient(client *http.Client, url string, t target, options ...connect.ClientOption) *Client {
	options = append(options, connect.WithReadMaxBytes(maxMessage))
	return &Client{
		target:      t,
		http:        client,
		pods:        droverv1connect.NewPodsClient(client, url, options...),
		alarms:      droverv1connect.NewAlarmsClient(client, url, options...),
		images:      droverv1connect.NewImagesClient(client, url, options...),
		mesh:        droverv1connect.NewMeshClient(client, url, options...),
		nodes:       droverv1connect.NewNodesClient(client, url, options...),
		migrations:  droverv1connect.NewMigrationsClient(client, url, options...),
		containers:  droverv1connect.NewContainersClient(client, url, options...),
		rebalancing: droverv1connect.NewRebalancingClient(client, url, options...),
		volumes:     droverv1connect.NewVolumesClient(client, url, options...),
		checkpoints: droverv1connect.NewCheckpointsClient(client, url, options...),
		archives:    droverv1connect.NewArchivesClient(client, url, options...),
		copies:      droverv1connect.NewCopiesClient(client, url, options...),
		enrolment:   droverv1connect.NewEnrolmentClient(client, url, options...),
		backups:     droverv1connect.NewBackupsClient(client, url, append(options, connect.WithReadMaxBytes(maxLastState))...),
		usage:       droverv1connect.NewUsageClient(client, url, options...),
		topology:    droverv1connect.NewTopologyClient(client, url, options...),
		users:       droverv1connect.NewUsersClient(client, url, options...),
		siteDrains:  droverv1connect.NewSiteDrainsClient(client, url, options...),
		support:     droverv1connect.NewSupportClient(client, url, options...),
		groups:      droverv1connect.NewGroupsClient(client, url, options...),
		taints:      droverv1connect.NewTaintsClient(client, url, options...),
		upgrades:    droverv1connect.NewUpgradesClient(client, url, options...),
		rotations:   droverv1connect.NewRotationsClient(client, url, options...),
		networks:    droverv1connect.NewNetworksClient(client, url, options...),
		trust:       droverv1connect.NewTrustClient(client, url, options...),
		events:      droverv1connect.NewEventsClient(client, url, options...),
		drills:      droverv1connect.NewDrillsClient(client, url, options...),
		objects:     droverv1connect.NewObjectsClient(client, url, append(options, connect.WithReadMaxBytes(maxObjectsMessage))...),
		workloads:   droverv1connect.NewWorkloadsClient(client, url, append(options, connect.WithReadMaxBytes(maxObjectsMessage))...),
		ports:       droverv1connect.NewPortsClient(client, url, options...),
		sleeping:    droverv1connect.NewSleepingClient(client, url, options...),
	}
}

// Close closes the client's idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// RunPod creates a pod and returns it when it runs.
func (c *Client) RunPod(ctx context.Context, manifest []byte, node string) (Pod, error) {
	resp, err := c.pods.Run(ctx, &droverv1.RunRequest{Manifest: manifest, Node: node})
	return podFromProto(resp.GetPod()), c.wrap(err)
}

// ListPods returns all pods, or those of the asked node only.
func (c *Client) ListPods(ctx context.Context, local bool) ([]Pod, error) {
	resp, err := c.pods.List(ctx, &droverv1.ListPodsRequest{Local: local})
	return each(resp.GetPods(), podFromProto), c.wrap(err)
}

// GetPod returns a pod with its manifest.
func (c *Client) GetPod(ctx context.Context, name string) (Pod, error) {
	resp, err := c.pods.Get(ctx, &droverv1.GetPodRequest{Name: name})
	return podFromProto(resp.GetPod()), c.wrap(err)
}

// StopPod ends a pod's processes and keeps everything else.
func (c *Client) StopPod(ctx context.Context, name string, grace time.Duration) error {
	seconds := int32(-1)
	if grace >= 0 {
		seconds = int32((grace + time.Second - 1) / time.Second)
	}
	_, err := c.pods.Stop(ctx, &droverv1.StopPodRequest{Name: name, GraceSeconds: seconds})
	return c.wrap(err)
}

// StartPod starts a stopped pod.
func (c *Client) StartPod(ctx context.Context, name string) error {
	_, err := c.pods.Start(ctx, &droverv1.StartPodRequest{Name: name})
	return c.wrap(err)
}

// ReplicatePod has a standby of a pod kept, or with nil none any more.
func (c *Client) ReplicatePod(ctx context.Context, name string, s *Standby) (Pod, error) {
	resp, err := c.pods.Replicate(ctx, &droverv1.ReplicatePodRequest{Name: name, Standby: standbyToProto(s)})
	return podFromProto(resp.GetPod()), c.wrap(err)
}

// RemovePod stops and removes a pod.
func (c *Client) RemovePod(ctx context.Context, name string) error {
	_, err := c.pods.Remove(ctx, &droverv1.RemovePodRequest{Name: name})
	return c.wrap(err)
}

// GetStatus returns the state of the mesh in short.
func (c *Client) GetStatus(ctx context.Context) (Status, error) {
	resp, err := c.mesh.Status(ctx, &droverv1.StatusRequest{})
	return statusFromProto(resp), c.wrap(err)
}

// RotateKeys gives all nodes new keys for the packets of pods.
func (c *Client) RotateKeys(ctx context.Context) error {
	_, err := c.mesh.RotateKeys(ctx, &droverv1.RotateKeysRequest{})
	return c.wrap(err)
}

// Migrate moves a pod. When ctx ends it returns at once and the agent cancels the move, unless it is to outlast its caller; to see the
// move undone, call CancelMigration instead and wait for Migrate to return.
func (c *Client) Migrate(ctx context.Context, pod, to string, o MoveOptions, progress Progress) (Report, error) {
	return c.migrate(ctx, o.request(pod, to), progress)
}

// FollowMigration tells progress how the move of a pod goes on that is under way. When ctx ends it returns, and the move goes on.
func (c *Client) FollowMigration(ctx context.Context, name string, progress Progress) (Report, error) {
	return c.migrate(ctx, &droverv1.MigrateRequest{Pod: name, Follow: true}, progress)
}

func (c *Client) migrate(ctx context.Context, request *droverv1.MigrateRequest, progress Progress) (Report, error) {
	pod := request.GetPod()
	stream, err := c.migrations.Migrate(ctx, request)
	if err != nil {
		return Report{}, c.wrap(err)
	}
	defer func() { _ = stream.Close() }() // its error would only repeat the first
	for stream.Receive() {
		switch part := stream.Msg().GetPart().(type) {
		case *droverv1.MigrateResponse_Started:
			progress.Started(moveFromProto(part.Started))
		case *droverv1.MigrateResponse_Event:
			progress.Event(eventFromProto(part.Event))
		case *droverv1.MigrateResponse_Report:
			return reportFromProto(part.Report), nil
		}
	}
	if err := stream.Err(); err != nil {
		e := AsError(c.wrap(err))
		if cutShort(err) {
			e.Cure = "its next start settles the move; drover pod get " + pod + " shows where the pod runs"
		}
		return Report{}, e
	}
	return Report{}, Errorf(Unavailable, "moving "+pod, "%s ended the stream without a report", c.target.name).
		WithCure("drover pod get " + pod + " shows where it runs")
}

// Preflight tells whether a pod can move to a node or site.
func (c *Client) Preflight(ctx context.Context, pod, to string, o MoveOptions) (Preflight, error) {
	request := o.request(pod, to)
	request.DryRun = true
	stream, err := c.migrations.Migrate(ctx, request)
	if err != nil {
		return Preflight{}, c.wrap(err)
	}
	defer func() { _ = stream.Close() }() // its error would only repeat the first
	for stream.Receive() {
		if p := stream.Msg().GetPreflight(); p != nil {
			return preflightFromProto(p), nil
		}
	}
	if err := stream.Err(); err != nil {
		return Preflight{}, c.wrap(err)
	}
	return Preflight{}, Errorf(FailedPrecondition, "looking whether "+pod+" can move", "%s doesn't know how", c.target.name).
		WithCure("run the same version of drover on each node")
}

// CancelMigration gives up an open migration, by its id or its pod.
func (c *Client) CancelMigration(ctx context.Context, name string) (Migration, error) {
	resp, err := c.migrations.Cancel(ctx, &droverv1.CancelRequest{Name: name})
	return migrationFromProto(resp.GetMigration()), c.wrap(err)
}

// ListMigrations returns the open and the last finished migrations.
func (c *Client) ListMigrations(ctx context.Context) ([]Migration, error) {
	resp, err := c.migrations.List(ctx, &droverv1.ListMigrationsRequest{})
	return each(resp.GetMigrations(), migrationFromProto), c.wrap(err)
}

// GetMigration returns a migration, with its report if it is done.
func (c *Client) GetMigration(ctx context.Context, id string) (Migration, error) {
	resp, err := c.migrations.Get(ctx, &droverv1.GetMigrationRequest{Id: id})
	return migrationFromProto(resp.GetMigration()), c.wrap(err)
}

// wrap names the target in errors that are not the target's own. It returns nil for nil.
func (c *Client) wrap(err error) error {
	if err == nil {
		return nil
	}
	e := AsError(err)
	if e.What != "" || e.Cure != "" || e.Code != Unavailable {
		return e
	}
	e.What, e.Cure = "asking "+c.target.name, c.target.cure
	switch {
	case errors.Is(err, syscall.ENOENT), errors.Is(err, syscall.ECONNREFUSED):
		e.Why = "no agent listens there"
	case errors.Is(err, os.ErrPermission):
		e.Why, e.Cure = "permission denied", "run as root"
	}
	return e
}
