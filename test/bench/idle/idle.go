// Package idle measures what the nodes of a mesh use while nothing happens.
package idle

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/bench/internal/benchlab"
	"github.com/drover-mesh/drover/test/bench/migration"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
	"github.com/drover-mesh/drover/test/workload"
)

// Limits of the options. The first three sites are servers.
const (
	MinSites = 4
	MaxPods  = 1000
	// Settle is how long agents keep the connections that they have used to start the pods.
	Settle = 200 * time.Second
)

const manifest = `apiVersion: apps/v1
kind: Deployment
metadata: {name: idle}
spec:
  replicas: %d
  selector: {matchLabels: {app: idle}}
  template:
    metadata: {labels: {app: idle}}
    spec:
      containers: [{name: idle, image: idle, command: [sleep, infinity]}]
---
apiVersion: v1
kind: Service
metadata: {name: idle}
spec: {selector: {app: idle}, ports: [{port: 80}]}
`

// Options say what is measured.
type Options struct {
	Name             string // of the lab
	Executable       string // drover
	Sites, Pods      int
	Settle, Duration time.Duration
}

// Result has the mean of the nodes of each role.
type Result struct {
	Plain    Use               `json:"plain"`
	Follower Use               `json:"follower"`
	Leader   Use               `json:"leader"`
	Sites    int               `json:"sites"`
	Pods     int               `json:"pods"`
	Seconds  float64           `json:"seconds"`
	Machine  migration.Machine `json:"machine"`
}

// Run makes a lab, measures, and always takes the lab down.
func Run(ctx context.Context, o Options, status func(line string)) (r Result, err error) {
	if err := benchlab.CheckName(o.Name); err != nil {
		return r, err
	}
	l, err := lab.Up(ctx, lab.Options{Name: o.Name, Executable: o.Executable, Sites: o.Sites, Conditions: wan.Conditions{Delay: 10 * time.Millisecond}}, status)
	if err != nil {
		return r, err
	}
	defer func() {
		status("taking the lab down")
		err = errors.Join(err, l.Down(context.WithoutCancel(ctx)))
	}()
	socket, err := l.Socket(l.Sites()[0].Name)
	if err != nil {
		return r, err
	}
	client := api.NewClient(socket)
	defer client.Close()
	if err := deploy(ctx, o, l, client, status); err != nil {
		return r, err
	}
	status(fmt.Sprintf("waiting %s for the mesh to settle", o.Settle))
	if err := task.Pause(ctx, o.Settle); err != nil {
		return r, err
	}
	status(fmt.Sprintf("measuring for %s", o.Duration))
	used, err := Measure(ctx, l, o.Duration)
	if err != nil {
		return r, err
	}
	mesh, err := client.GetStatus(ctx)
	if err != nil {
		return r, err
	}
	if len(mesh.Problems) > 0 {
		return r, fmt.Errorf("the mesh was not idle, perhaps because this machine is too small for it: %s", mesh.Problems[0])
	}
	return Result{
		Plain:    mean(used, func(node string) bool { return !slices.Contains(mesh.Servers, node) }),
		Follower: mean(used, func(node string) bool { return slices.Contains(mesh.Servers, node) && node != mesh.Leader }),
		Leader:   used[mesh.Leader],
		Sites:    o.Sites, Pods: mesh.PodsTotal, Seconds: o.Duration.Seconds(), Machine: migration.ThisMachine(),
	}, nil
}

func deploy(ctx context.Context, o Options, l *lab.Lab, client *api.Client, status func(string)) error {
	if o.Pods == 0 {
		return nil
	}
	path, err := workload.Image(ctx, status, "coreutils")
	if err != nil {
		return err
	}
	image, err := os.Open(path)
	if err != nil {
		return err
	}
	defer image.Close()
	if _, err := client.LoadImage(ctx, api.LoadImage{Name: "idle"}, image); err != nil {
		return err
	}
	status(fmt.Sprintf("starting %d pods", o.Pods))
	apply := l.Exec(ctx, l.Sites()[0].Name, o.Executable, "apply", "-f", "-", "--wait", "--timeout", "1h")
	apply.Stdin = strings.NewReader(fmt.Sprintf(manifest, o.Pods))
	if out, err := apply.CombinedOutput(); err != nil {
		return fmt.Errorf("starting the pods: %w: %s", err, out[max(0, len(out)-1000):])
	}
	return nil
}
