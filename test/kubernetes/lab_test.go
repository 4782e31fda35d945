//go:build kubernetes

package kubernetes

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/lab"
)

// The other tests prove little unless the clusters work by themselves and are separate.
func TestClustersAreSeparate(t *testing.T) {
	e := newEnv(t)
	const plain = "{apiVersion: v1, kind: Pod, metadata: {name: %s, labels: {app: %[1]s}}, spec: {nodeName: %s, containers: [{name: app, image: $IMAGE}]}}"
	e.apply(east, fmt.Sprintf(plain, "server", "ams"))
	e.apply(east, fmt.Sprintf(plain, "client", "nyc"))
	e.apply(east, "{apiVersion: v1, kind: Service, metadata: {name: server}, spec: {selector: {app: server}, ports: [{port: 7000}]}}")
	server, client := e.pod(east, "server"), e.pod(east, "client")

	e.unbroken(client.dial("server:7000"), client.dial(e.serve(lab.ClientSite)), e.connect("nyc", server.counter()))

	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := e.lab.Dialer("fra")(ctx, "tcp", server.counter())
	require.Error(t, err, "west reaches a pod of east that has never moved")
}
