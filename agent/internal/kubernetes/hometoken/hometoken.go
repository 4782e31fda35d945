// Package hometoken carries service account tokens from a pod's home cluster to the node that runs it. An agent talks only to its
// own API server, and a token must not enter the Raft log, so this is a call between agents.
package hometoken

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const (
	// maxTries is how many of home's nodes one request asks, each for at most callTimeout. A node needs several requests to its
	// API server, which admission webhooks may delay by 10 seconds each.
	maxTries    = 3
	callTimeout = 30 * time.Second
)

// Exchange is both ends of the call. It implements [kube.TokenMesh].
type Exchange struct {
	cluster.State
	Self      string // this node's name in the mesh
	Transport *transport.Transport
	Readiness func() cluster.Readiness
	Tokens    kube.Tokens
}

// Node implements [kube.TokenMesh].
func (e Exchange) Node() string { return e.Self }

// HomeToken implements [kube.TokenMesh].
func (e Exchange) HomeToken(ctx context.Context, uid string) (kube.Token, error) {
	v, notReady := e.View(), e.Readiness()
	pod, ok := v.PodByUID(uid)
	if !ok || pod.Kubernetes == nil {
		return kube.Token{}, fmt.Errorf("the mesh has no Kubernetes pod with the UID %s", uid)
	}
	nodes := slices.DeleteFunc(v.Nodes(), func(n state.Node) bool { return !isHome(n, pod) || notReady(n.Name) != "" })
	if len(nodes) == 0 {
		return kube.Token{}, fmt.Errorf("no agent of cluster %s is ready", pod.Kubernetes.Home())
	}
	var errs []error
	slow := fmt.Errorf("no token within %v; check its cluster's API server and admission webhooks", callTimeout)
	for _, i := range rand.Perm(len(nodes))[:min(len(nodes), maxTries)] {
		call, cancel := context.WithTimeoutCause(ctx, callTimeout, slow)
		token, err := peer.Client{Node: nodes[i].Name, Transport: e.Transport}.Token(call, uid)
		cancel()
		if err == nil {
			return token, nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", nodes[i].Name, err))
	}
	return kube.Token{}, errors.Join(errs...)
}

func isHome(n state.Node, pod state.Pod) bool {
	return n.Kubernetes != nil && pod.Kubernetes != nil && n.Kubernetes.Cluster == pod.Kubernetes.Home()
}

// Issue answers another node. Only a pod's owner and the target of its move get its token.
func (e Exchange) Issue(ctx context.Context, caller, uid string) (kube.Token, error) {
	if err := e.Sync(ctx); err != nil { // a former owner must not pass
		return kube.Token{}, err
	}
	v := e.View()
	self, _ := v.Node(e.Self)
	pod, _ := v.PodByUID(uid)
	move, moving := v.Migration(pod.Migration)
	switch {
	case !isHome(self, pod):
		return kube.Token{}, fmt.Errorf("this cluster is not the home of a pod with the UID %.64q", uid)
	case caller != pod.Node && (!moving || caller != move.Target):
		return kube.Token{}, fmt.Errorf("pod %s neither runs on %s nor moves there", pod.Name, caller)
	}
	return e.Tokens.Issue(ctx, v, pod)
}
