// Package kubedemo moves a live Redis between two Kubernetes clusters in a lab, while a client outside increments a counter
// through a NodePort, and reports what that client noticed. It also compares the result with that of plain hosts.
package kubedemo

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/test/kubelab"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
	"github.com/drover-mesh/drover/test/workload"
)

//go:embed redis.yaml
var manifest string

// As in redis.yaml.
const (
	podName  = "redis"
	image    = "localhost/redis:1"
	nodePort = "30379"
)

// stepTimeout limits the start of the pod, and each move.
const stepTimeout = 5 * time.Minute

// Options describe a run.
type Options struct {
	Name       string // of the lab
	Conditions wan.Conditions
	Moves      int
	Fill       int64 // bytes of random data in Redis
}

// Result is what a run found. Its JSON names are stable.
type Result struct {
	Moves        []Move         `json:"moves"`
	Client       workload.Count `json:"client"`
	RestartCount int32          `json:"restart_count"` // the highest that a kubelet reported
	Leaks        []lab.Leak     `json:"leaks"`
}

// Move is one move, and what the client saw of it.
type Move struct {
	From        string  `json:"from"` // CLUSTER/NODE
	To          string  `json:"to"`
	DowntimeMS  float64 `json:"downtime_ms"`
	ClientGapMS float64 `json:"client_gap_ms"` // the longest wait for an answer
	TotalMS     float64 `json:"total_ms"`
	BytesSent   int64   `json:"bytes_sent"`
}

// Screen shows the progress of a run.
type Screen interface {
	Say(line string)
	Moved(Move)
}

// Run starts a lab, moves the pod back and forth, and removes the lab. After an error, the result has what was found until then.
func Run(ctx context.Context, o Options, s Screen) (Result, error) {
	r := Result{Moves: []Move{}, Leaks: []lab.Leak{}}
	if _, err := lab.Open(o.Name); err == nil {
		return r, fmt.Errorf("a lab named %s exists: choose another --name, or run drover lab down --name %[1]s", o.Name)
	}
	before, err := lab.Snapshot(o.Name)
	if err != nil {
		return r, err
	}
	l, err := kubelab.Up(ctx, kubelab.Options{Lab: lab.Options{Name: o.Name, Sites: 2, Conditions: o.Conditions}}, s.Say)
	if err != nil {
		return r, err
	}
	err = (&run{l, o, s, &r}).show(ctx)
	s.Say("removing the lab")
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	err = errors.Join(err, l.Down(ctx))
	leaks, leakErr := before.Leaks(ctx)
	if len(leaks) > 0 {
		r.Leaks, leakErr = leaks, fmt.Errorf("the lab left something behind: %v", leaks)
	}
	return r, errors.Join(err, leakErr)
}

type run struct {
	lab *kubelab.Lab
	Options
	Screen
	result *Result
}

func (r *run) show(ctx context.Context) error {
	counter, err := r.deploy(ctx)
	if err != nil {
		return err
	}
	counter.Start()
	clusters := r.lab.Clusters()
	for i := 0; i < r.Moves && err == nil; i++ {
		err = r.move(ctx, counter, clusters[i%2].Name, clusters[(i+1)%2].Name)
	}
	count, countErr := counter.Stop(context.WithoutCancel(ctx))
	r.result.Client = count
	if err = errors.Join(err, countErr); err == nil && (count.Lost > 0 || count.Duplicated > 0 || r.result.RestartCount > 0) {
		err = fmt.Errorf("%d increments were lost and %d duplicated, and the restart count is %d", count.Lost, count.Duplicated, r.result.RestartCount)
	}
	return err
}

// deploy starts Redis in the first cluster, and returns a client that has filled it.
func (r *run) deploy(ctx context.Context) (*workload.Counter, error) {
	if err := r.importRedis(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	clusters := r.lab.Clusters()
	for i, c := range clusters {
		if _, err := r.kubectl(ctx, c.Name, "annotate", "namespace", "default", annotation.AcceptFrom+"="+clusters[1-i].Name); err != nil {
			return nil, err
		}
	}
	if err := r.lab.Apply(ctx, clusters[0].Name, manifest); err != nil {
		return nil, err
	}
	if err := r.awaitPod(ctx, clusters[0].Name); err != nil {
		return nil, err
	}
	address := net.JoinHostPort(r.lab.Sites()[0].Address.String(), nodePort)
	counter, err := workload.NewCounter(ctx, r.lab.Dialer(lab.ClientSite), address)
	if err != nil {
		return nil, err
	}
	if err := counter.Fill(ctx, r.Fill); err != nil {
		return nil, errors.Join(err, counter.Close())
	}
	r.Say(fmt.Sprintf("a client outside the clusters stored %s, and is incrementing a counter over one connection to the NodePort %s", units.Size(r.Fill), address))
	return counter, nil
}

func (r *run) importRedis(ctx context.Context) error {
	path, err := workload.Image(ctx, r.Say, "redis-server")
	if err != nil {
		return err
	}
	layer, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	archive, err := kubelab.Archive(kubelab.Image{Name: image, Layers: [][]byte{layer}})
	if err != nil {
		return err
	}
	return r.lab.Import(ctx, archive)
}

// kubectl shows the command before it runs it.
func (r *run) kubectl(ctx context.Context, cluster string, args ...string) (string, error) {
	r.Say(fmt.Sprintf("%s$ kubectl %s", cluster, strings.Join(args, " ")))
	return r.lab.Kubectl(ctx, cluster, args...)
}

// awaitPod waits until the kubelet reports the pod as running.
func (r *run) awaitPod(ctx context.Context, cluster string) error {
	return kubelab.Retry(ctx, func() error {
		text, err := r.lab.Get(ctx, cluster, "/api/v1/namespaces/default/pods/"+podName)
		if err != nil {
			return err
		}
		var pod corev1.Pod
		if err := json.Unmarshal(text, &pod); err != nil {
			return err
		}
		if pod.Status.Phase != corev1.PodRunning || len(pod.Status.ContainerStatuses) == 0 {
			return fmt.Errorf("the pod %s is %s in %s", podName, pod.Status.Phase, cluster)
		}
		restarts := pod.Status.ContainerStatuses[0].RestartCount
		r.result.RestartCount = max(r.result.RestartCount, restarts)
		r.Say(fmt.Sprintf("pod %s runs in %s on node %s, with the address %s and %d restarts", podName, cluster, pod.Spec.NodeName, pod.Status.PodIP, restarts))
		return nil
	})
}

func (r *run) move(ctx context.Context, counter *workload.Counter, from, to string) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := counter.Await(ctx, 3); err != nil {
		return err
	}
	counter.Longest()
	text, err := r.kubectl(ctx, from, "drover", "migrate", podName, "--to-cluster", to, "-o", "json")
	if err != nil {
		return err
	}
	var m v1alpha1.Migration
	if err := json.Unmarshal([]byte(text), &m); err != nil {
		return fmt.Errorf("reading the Migration: %w", err)
	}
	cost := m.Status.Cost
	if cost == nil {
		return fmt.Errorf("the Migration %s is %s, and reports no cost", m.Name, m.Status.Phase)
	}
	if err := counter.Await(ctx, 3); err != nil {
		return err
	}
	move := Move{
		From: m.Status.Source.String(), To: m.Status.Target.String(), ClientGapMS: api.Milliseconds(counter.Longest()),
		DowntimeMS: api.Milliseconds(cost.Downtime.Duration), TotalMS: api.Milliseconds(cost.Duration.Duration), BytesSent: cost.BytesSent,
	}
	r.result.Moves = append(r.result.Moves, move)
	r.Moved(move)
	return r.awaitPod(ctx, to)
}
