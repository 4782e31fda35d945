package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/manifest"
)

const shopDeployment = `{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web", "namespace": "shop"}, "spec": {
"selector": {"matchLabels": {"a": "b"}}, "template": {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}}}`

func podNamed(name string) string {
	return "apiVersion: v1\nkind: Pod\nmetadata: {name: " + name + "}\nspec: {containers: [{name: c, image: i}]}\n"
}

func withStdin(text string) func(*cli) { return func(c *cli) { c.in = strings.NewReader(text) } }

// fakeObjects has shopDeployment, which goes through statuses, and a pod that waits.
type fakeObjects struct {
	api.Objects
	action, diff string
	err          error
	statuses     []*droverv1.ObjectStatus
	lists        atomic.Int32
}

func (*fakeObjects) ref() *droverv1.ObjectRef {
	return &droverv1.ObjectRef{Kind: "Deployment", Namespace: "shop", Name: "web"}
}

func (f *fakeObjects) ApplyObjects(context.Context, *droverv1.ApplyObjectsRequest) (*droverv1.ApplyObjectsResponse, error) {
	return &droverv1.ApplyObjectsResponse{Changes: []*droverv1.ObjectChange{{Object: f.ref(), Action: f.action, Diff: f.diff}}}, f.err
}

func (*fakeObjects) DeleteObjects(_ context.Context, req *droverv1.DeleteObjectsRequest) (*droverv1.DeleteObjectsResponse, error) {
	resp := &droverv1.DeleteObjectsResponse{}
	for _, ref := range req.GetObjects() {
		resp.Changes = append(resp.Changes, &droverv1.ObjectChange{Object: ref, Action: api.ObjectNotFound})
	}
	return resp, nil
}

func (f *fakeObjects) ListObjects(context.Context, *droverv1.ListObjectsRequest) (*droverv1.ListObjectsResponse, error) {
	status := f.statuses[min(int(f.lists.Add(1)), len(f.statuses))-1]
	return &droverv1.ListObjectsResponse{Objects: []*droverv1.StoredObject{{Object: f.ref(), Status: status, Manifest: []byte(shopDeployment)}}}, nil
}

func (*fakeObjects) WaitingPods() []api.Pod {
	return []api.Pod{{Name: "db.shop", Namespace: "shop", Phase: api.PodPending, Reason: "Secret db does not exist", Manifest: []byte("{}")}}
}

func (*fakeObjects) RemoveAppliedPod(context.Context, string) (bool, error) { return false, nil }

func (f *fakeObjects) serve(t *testing.T) (socket string) {
	return serveBackend(t, struct {
		api.Backend
		api.Objects
	}{fake(), f})
}

func serveBackend(t *testing.T, backend api.Backend) (socket string) {
	socket, log := filepath.Join(t.TempDir(), "s"), slog.New(slog.DiscardHandler)
	listener, err := api.ListenUnix(socket)
	require.NoError(t, err)
	handler := api.NewHandler(backend, api.HandlerConfig{Node: "ams", Log: log})
	served := make(chan error)
	go func() { served <- api.Serve(t.Context(), listener, handler, log) }()
	t.Cleanup(func() { assert.NoError(t, <-served) })
	return socket
}

func TestApplyDryRunNeedsNoMesh(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"app/a.yaml": podNamed("a"), "app/sub/b.YML": podNamed("b"), "app/README.md": "[", "app/.git/x.yaml": "[", "app/.#a.yaml": "[",
		"bad.yaml": podNamed("a") + "spek: 1\n", "none/x.txt": "", "big.yaml": strings.Repeat("#", manifest.MaxSize),
	} {
		require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o700))
		require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	}
	apply := func(args string) (*call, int) {
		return drover(t, "absent.sock", strings.Fields("apply --dry-run "+args), withStdin(podNamed("c")))
	}
	for args, want := range map[string]string{
		"-f app":              "pod/a valid (dry run)\n",
		"-R -f app":           "pod/a valid (dry run)\npod/b valid (dry run)\n",
		"-f - -f app -n shop": "pod/c.shop valid (dry run)\npod/a.shop valid (dry run)\n",
	} {
		c, code := apply(args)
		assert.Equal(t, exitOK, code, c.stderr.String())
		assert.Equal(t, want, c.stdout.String())
	}
	for args, want := range map[string]string{
		"app": "with -f", "-f - -f bad.yaml": "bad.yaml:5", "-f none": "has no .yaml", "-f absent": "no such file",
		"-f - -f big.yaml": "larger than the limit", "-f - --dry-run=yes": "must be none, client or server",
	} {
		c, code := apply(args)
		assert.Equal(t, exitUsage, code, args)
		assert.Contains(t, c.stderr.String(), want)
		assert.Empty(t, c.stdout.String())
	}
}

func TestDiffExitCodes(t *testing.T) {
	for want, f := range []*fakeObjects{{action: api.ObjectUnchanged}, {action: api.ObjectConfigured, diff: "-a\n+b\n"}, {err: errors.New("broken")}} {
		c, code := drover(t, f.serve(t), strings.Fields("diff -f -"), withStdin(shopDeployment))
		assert.Equal(t, want, code)
		assert.Equal(t, f.diff, c.stdout.String())
	}
}

func TestApplyWait(t *testing.T) {
	half := &droverv1.ObjectStatus{Phase: "Progressing", Desired: 2, Ready: 1, Updated: 2}
	for _, test := range []struct {
		statuses      []*droverv1.ObjectStatus
		timeout, want string
		code          int
	}{
		{[]*droverv1.ObjectStatus{half, {Phase: "Ready"}}, "1m", "1/2 ready, 2 up to date\ndeployment/web.shop: Ready\n", exitOK},
		{[]*droverv1.ObjectStatus{half}, "1ms", "not ready after 1ms\n  deployment/web.shop: 1/2 ready", exitFailure},
		{[]*droverv1.ObjectStatus{{Phase: "Failed", Reason: "why"}}, "1m", "Failed: why", exitFailure},
	} {
		f := &fakeObjects{action: api.ObjectCreated, statuses: test.statuses}
		c, code := drover(t, f.serve(t), strings.Fields("apply -f - --wait --timeout "+test.timeout), withStdin(shopDeployment))
		assert.Equal(t, test.code, code)
		assert.Equal(t, "deployment/web.shop created\n", c.stdout.String())
		assert.Contains(t, c.stderr.String(), test.want)
	}
}

func TestGetOutputCanBeApplied(t *testing.T) {
	socket := (&fakeObjects{statuses: []*droverv1.ObjectStatus{{Phase: "Ready", Ready: 1}}}).serve(t)
	for _, args := range []string{"get deployments -A -o yaml", "get deploy/web -n shop -o json"} {
		got, _ := drover(t, socket, strings.Fields(args))
		c, _ := drover(t, socket, strings.Fields("apply --dry-run -f -"), withStdin(got.stdout.String()))
		assert.Equal(t, "deployment/web.shop valid (dry run)\n", c.stdout.String(), c.stderr.String())
	}
}

func TestDeleteFileRemovesAPodFromPodRun(t *testing.T) {
	socket, input := (&fakeObjects{}).serve(t), withStdin(podNamed("absent")+"---\n"+podNamed("redis"))
	c, code := drover(t, socket, strings.Fields("delete -f -"), input)
	assert.Equal(t, exitNotFound, code)
	assert.Equal(t, "pod/redis deleted\n", c.stdout.String())
	assert.Equal(t, "drover: not found: pod/absent\n", c.stderr.String())
	c, code = drover(t, socket, strings.Fields("delete -f - --ignore-not-found"), input)
	assert.Equal(t, exitOK, code)
	assert.Empty(t, c.stderr.String())
}

func TestNamespaceFlagFindsAWaitingPod(t *testing.T) {
	socket := (&fakeObjects{}).serve(t)
	for _, args := range []string{
		"pod ls", "get pods", "pods", "pod get db", "pod get db.shop", "get pod/db", "describe pod db", "logs db", "pod stop db", "migrate db --to fra",
	} {
		c, _ := drover(t, socket, strings.Fields("-n shop "+args))
		assert.Contains(t, c.stdout.String()+c.stderr.String(), "Secret db does not exist", args)
		assert.NotContains(t, c.stdout.String(), "redis", args)
	}
}

func TestDeleteNeverIgnoresTheNamespace(t *testing.T) {
	socket := (&fakeObjects{}).serve(t)
	for args, want := range map[string]string{
		"delete volume/data": "removing volume data.shop:",
		"volume rm data":     "removing volume data.shop:",
		"delete node/ams":    "nodes have no namespace",
	} {
		c, _ := drover(t, socket, strings.Fields(args+" -n shop"))
		assert.Contains(t, c.stdout.String()+c.stderr.String(), want, args)
	}
}
