// Package secrets encrypts the values of Secrets before they enter the Raft log, and decrypts them for the nodes that need them.
// Only nodes with the CA key have the key for Secrets, so the others ask a server.
package secrets

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/internal/progress"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// callTimeout is how long a request to one server may make no progress.
const callTimeout = 10 * time.Second

// Service is both ends of the calls.
type Service struct {
	State     cluster.State
	Transport *transport.Transport
	Readiness func() cluster.Readiness
}

// Seal returns a Secret's normalised manifest with each value encrypted. The same manifest always gives the same result.
func (s *Service) Seal(ctx context.Context, manifest []byte) ([]byte, error) {
	resp, err := s.ask(ctx, "encrypting a Secret", peer.SecretRequest{Seal: manifest})
	return resp.Sealed, err
}

// Values returns what a pod of this node uses of a Secret.
func (s *Service) Values(ctx context.Context, p *corev1.Pod, name string) (map[string][]byte, error) {
	resp, err := s.ask(ctx, "getting Secret "+name, peer.SecretRequest{Namespace: p.Namespace, Pod: p.Name, Name: name})
	return resp.Values, err
}

// PullSecrets returns a pod's image pull secrets, each in the format of Docker's config.json. As in Kubernetes, it skips those
// that don't exist.
func (s *Service) PullSecrets(ctx context.Context, manifest []byte) (configs [][]byte, err error) {
	p, err := podconfig.Decode(manifest)
	if err != nil {
		return nil, err
	}
	for _, ref := range p.Spec.ImagePullSecrets {
		if _, ok := s.State.View().Object(state.ObjectKey{Kind: state.ObjectSecret, Namespace: p.Namespace, Name: ref.Name}); !ok {
			continue
		}
		resp, err := s.ask(ctx, "getting Secret "+ref.Name, peer.SecretRequest{Namespace: p.Namespace, Pod: p.Name, Name: ref.Name, Pull: true})
		if err != nil {
			return nil, err
		}
		if config, ok := resp.Values[corev1.DockerConfigJsonKey]; ok {
			configs = append(configs, config)
		} else if auths, ok := resp.Values[corev1.DockerConfigKey]; ok {
			configs = append(configs, fmt.Appendf(nil, `{"auths":%s}`, auths))
		}
	}
	return configs, nil
}

// ask answers a request here if this node has the key, and otherwise tries the nodes that have it.
func (s *Service) ask(ctx context.Context, what string, req peer.SecretRequest) (peer.SecretResponse, error) {
	self := s.Transport.Identity()
	if _, err := keysOf(self, s.State.View()); err == nil {
		resp, err := s.answer(self.Node, req)
		if err != nil {
			return resp, api.Errorf(api.FailedPrecondition, what, "%w", err)
		}
		return resp, nil
	}
	var failures []string
	stored, _ := s.State.View().Object(state.ObjectKey{Kind: state.ObjectSecret, Namespace: req.Namespace, Name: req.Name})
	notReady := s.Readiness()
	for _, n := range s.State.View().Nodes() {
		if !n.Enrols || n.Name == self.Node {
			continue
		}
		why := notReady(n.Name)
		if why == "" {
			call, cancel := progress.WithTimeout(ctx, callTimeout)
			resp, err := peer.Client{Node: n.Name, Transport: s.Transport}.Secret(call, req, max(len(req.Seal), len(stored.Manifest)))
			cancel()
			if err == nil {
				return resp, nil
			}
			why = err.Error()
		}
		failures = append(failures, n.Name+": "+why)
	}
	if len(failures) == 0 {
		return peer.SecretResponse{}, api.Errorf(api.FailedPrecondition, what, "no node has the mesh's CA key, which encrypts Secrets").
			WithCure("copy ca.key into the identity directory of each server (mode 600), and restart its agent")
	}
	return peer.SecretResponse{}, api.Errorf(api.Unavailable, what, "%s", strings.Join(failures, "; "))
}

// Serve answers another node.
func (s *Service) Serve(ctx context.Context, caller string, req peer.SecretRequest) (peer.SecretResponse, error) {
	if req.Seal != nil && confined(s.State.View(), caller) { // sealing is repeatable, so it would confirm a guessed value
		return peer.SecretResponse{}, errors.New("in a strict mesh only servers encrypt Secrets: apply it on a server")
	}
	if req.Seal == nil { // a former owner must not pass, and the caller must not get an older version than it has seen
		ctx, cancel := progress.WithTimeout(ctx, callTimeout)
		defer cancel()
		if err := s.State.Sync(ctx); err != nil {
			return peer.SecretResponse{}, err
		}
	}
	return s.answer(caller, req)
}

func (s *Service) answer(caller string, req peer.SecretRequest) (resp peer.SecretResponse, err error) {
	ring, err := keysOf(s.Transport.Identity(), s.State.View())
	if err != nil {
		return resp, err
	}
	if req.Seal != nil {
		resp.Sealed, err = ring[0].seal(req.Seal)
		return resp, err
	}
	v, wanted := s.State.View(), isDockerConfig
	switch {
	case !req.Pull:
		if wanted, err = usedKeys(v, caller, req); err != nil {
			return resp, err
		}
	case caller != s.Transport.Identity().Node && !mayPull(v, caller, req):
		return resp, fmt.Errorf("the mesh has no pod %.253q for %s that pulls with it; create the pod with drover apply", req.Pod, caller)
	}
	o, ok := v.Object(state.ObjectKey{Kind: state.ObjectSecret, Namespace: req.Namespace, Name: req.Name})
	if !ok {
		return resp, errors.New("it does not exist")
	}
	resp.Values, err = ring.open(o, wanted)
	return resp, err
}

func isDockerConfig(entry string) bool {
	return entry == corev1.DockerConfigJsonKey || entry == corev1.DockerConfigKey
}

// ownedSpec returns the spec of the request's pod if the caller owns it, and otherwise an empty one. The target of a move has no
// need to ask, because the values arrive with the pod.
func ownedSpec(v state.View, caller string, req peer.SecretRequest) *corev1.PodSpec {
	placed, _ := v.Pod(state.QualifiedName(req.Namespace, req.Pod))
	p, err := podconfig.Decode(placed.Manifest)
	if err != nil || placed.Node != caller || placed.Kubernetes != nil || p.Namespace != req.Namespace {
		return &corev1.PodSpec{}
	}
	return &p.Spec
}

// usedKeys selects the keys of a Secret that the caller's pod uses.
func usedKeys(v state.View, caller string, req peer.SecretRequest) (func(string) bool, error) {
	all, keys := false, map[string]bool{}
	for _, u := range podconfig.Uses(ownedSpec(v, caller, req)) {
		if u.Kind == state.ObjectSecret && u.Name == req.Name {
			all = all || len(u.Keys) == 0
			for _, entry := range u.Keys {
				keys[entry] = true
			}
		}
	}
	if !all && len(keys) == 0 {
		return nil, fmt.Errorf("%s has no pod %.253q that uses it", caller, req.Pod)
	}
	return func(entry string) bool { return all || keys[entry] }, nil
}

// mayPull reports whether the caller's pod, or an applied one, has that image pull secret. An applied pod counts for every node
// until its current version is placed, because its images are pulled before that. In a strict mesh it counts only for the node
// that was asked to run it.
func mayPull(v state.View, caller string, req peer.SecretRequest) bool {
	refs := ownedSpec(v, caller, req).ImagePullSecrets
	applied, _ := v.Object(state.ObjectKey{Kind: state.ObjectPod, Namespace: req.Namespace, Name: req.Pod})
	placed, _ := v.Pod(applied.QualifiedName())
	permit, _ := v.Permit(caller, state.PermitCreate, applied.QualifiedName(), time.Now())
	asked := !confined(v, caller) || permit.Object == applied.Version()
	if p, err := podconfig.Decode(applied.Manifest); err == nil && asked && (placed.Object != applied.Version() || placed.Deleting) {
		refs = append(refs, p.Spec.ImagePullSecrets...)
	}
	return slices.Contains(refs, corev1.LocalObjectReference{Name: req.Name})
}

// confined reports whether the caller is a plain node of a strict mesh.
func confined(v state.View, caller string) bool {
	n, _ := v.Node(caller)
	return v.Strict() && !n.Server
}
