package member

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"strings"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/kube/install"
)

// republishEvery is how often the Node is marked again, in case the kubelet has registered it again.
const republishEvery = time.Minute

// Reporter publishes the node's status: in a file for the readiness probe, on its pod, and on its Node.
type Reporter struct {
	client               kubernetes.Interface
	namespace, pod, node string
	file                 string
	log                  *slog.Logger
	changed              chan struct{}

	mu      sync.Mutex
	current report
}

type report struct {
	meshNode, refused, cni  string
	meshProblem, cniProblem string
}

func (r report) status() install.Status {
	return install.Status{MeshNode: r.meshNode, Problem: cmp.Or(r.meshProblem, r.cniProblem), Refused: r.refused, CNI: r.cni}
}

// NewReporter returns a reporter for that pod and Node. The file will hold the node's problem, and be empty if it is ready.
func NewReporter(client kubernetes.Interface, namespace, pod, node, file string, log *slog.Logger) *Reporter {
	const starting = "the agent is starting"
	return &Reporter{
		client: client, namespace: namespace, pod: pod, node: node, file: file, log: log, changed: make(chan struct{}, 1),
		current: report{meshProblem: starting, cniProblem: starting},
	}
}

// NotJoined reports why the node can't join. refused is the ID of a token that the mesh has refused, or "".
func (r *Reporter) NotJoined(why, refused string) {
	r.update(func(c *report) { c.meshProblem, c.refused = why, refused })
}

// Admitted reports that the node has an identity.
func (r *Reporter) Admitted(name string) {
	r.update(func(c *report) {
		c.meshNode, c.refused = name, ""
		c.meshProblem = "the agent has not registered with the mesh yet; if this lasts, see its log"
	})
}

// Joined reports that the agent takes part in the mesh.
func (r *Reporter) Joined() { r.update(func(c *report) { c.meshProblem = "" }) }

// Chained reports the result of adding drover's plugin to those of the CNI.
func (r *Reporter) Chained(plugins []string, err error) {
	r.update(func(c *report) {
		if c.cni, c.cniProblem = strings.Join(plugins, " "), ""; err != nil {
			c.cniProblem = err.Error()
		}
	})
}

func (r *Reporter) update(change func(*report)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.current
	if change(&r.current); r.current == before {
		return
	}
	problem := r.current.status().Problem
	if problem != before.status().Problem {
		r.log.Info("the node's status has changed", "status", cmp.Or(problem, "ready"))
	}
	if err := durable.Replace(r.file, []byte(problem), 0o644); err != nil {
		r.log.Warn("could not write the status for the readiness probe", "err", err)
	}
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// Run publishes the status to the API server until ctx ends.
func (r *Reporter) Run(ctx context.Context) {
	failing := false
	for {
		wait := republishEvery
		err := r.publish(ctx)
		if err != nil {
			wait = 2 * retryDelay
			if !failing && ctx.Err() == nil {
				r.log.Warn("could not publish the node's status; retrying", "err", err)
			}
		}
		failing = err != nil
		select {
		case <-ctx.Done():
			return
		case <-r.changed:
		case <-time.After(wait):
		}
	}
}

func (r *Reporter) publish(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	r.mu.Lock()
	current := r.current
	r.mu.Unlock()
	// Only an uninstall removes the label: pods of the RuntimeClass start without the agent.
	labels, annotations := map[string]*string{}, map[string]*string{}
	if current.cniProblem == "" {
		labels[install.RuntimeLabel] = new("true")
	}
	if current.meshNode != "" {
		annotations[install.MeshNodeAnnotation] = &current.meshNode
	}
	if err := patchNode(ctx, r.client, r.node, labels, annotations); err != nil {
		return err
	}
	status, err := json.Marshal(current.status())
	if err != nil {
		return err
	}
	patch := install.MetadataPatch(nil, map[string]*string{install.StatusAnnotation: new(string(status))})
	_, err = r.client.CoreV1().Pods(r.namespace).Patch(ctx, r.pod, types.MergePatchType, patch, metav1.PatchOptions{})
	return err
}

func patchNode(ctx context.Context, client kubernetes.Interface, node string, labels, annotations map[string]*string) error {
	_, err := client.CoreV1().Nodes().Patch(ctx, node, types.MergePatchType, install.MetadataPatch(labels, annotations), metav1.PatchOptions{})
	return err
}
