package member

import (
	"context"
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/kube/install"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const (
	tokenLifetime = 30 * 24 * time.Hour
	keepEvery     = time.Minute
)

// Agent is the control API of this node's agent.
type Agent interface {
	api.Enrolment
	ListNodes(ctx context.Context) ([]api.Node, error)
	RemoveNode(ctx context.Context, name string, o api.RemoveNodeOptions) (api.Removal, error)
}

// Mesh is the part of kube.Mesh that [Member.Keep] needs.
type Mesh interface {
	View() state.View
	Join(ctx context.Context, k state.KubernetesNode) error
}

// Keep lets nodes come and go without an operator, until ctx ends. It keeps the token in the join Secret valid, removes the
// cluster's former nodes from the mesh, and follows its API servers. Every node runs it; the Secret's resourceVersion decides
// between them.
func (m *Member) Keep(ctx context.Context, agent Agent, mesh Mesh) {
	var gone []string
	for {
		pass, cancel := context.WithTimeout(ctx, keepEvery)
		wait := keepEvery
		err := m.renew(pass, agent, mesh.View)
		if err == nil {
			gone, err = m.removeGone(pass, agent, mesh.View(), gone)
			err = errors.Join(err, m.followAPIServers(pass, mesh))
		} else {
			wait = refusedDelay
		}
		cancel()
		if err != nil && ctx.Err() == nil && !apierrors.IsConflict(err) {
			m.Log.Warn("could not update the cluster's membership; retrying", "err", err)
		}
		if !task.Sleep(ctx, wait) {
			return
		}
	}
}

// followAPIServers tells the mesh when the cluster's API servers have other addresses. Pods that have moved away are led to them.
func (m *Member) followAPIServers(ctx context.Context, mesh Mesh) error {
	endpoints, err := m.apiEndpoints(ctx)
	self, _ := mesh.View().Node(meshName(m.Settings.Cluster.Name, m.Node))
	if len(endpoints) == 0 || self.Kubernetes == nil || slices.Equal(endpoints, self.Kubernetes.APIEndpoints) {
		return err
	}
	changed := *self.Kubernetes
	changed.APIEndpoints = endpoints
	return mesh.Join(ctx, changed)
}

// renew replaces a token that has half of its lifetime or uses behind it, or that came from outside the cluster.
func (m *Member) renew(ctx context.Context, agent Agent, view func() state.View) (err error) {
	secrets := m.Client.CoreV1().Secrets(m.Namespace)
	secret, err := secrets.Get(ctx, install.JoinSecret, metav1.GetOptions{})
	if err != nil {
		return err
	}
	old := install.ReadInvitation(secret)
	if old.Leaving {
		return nil
	}
	tokens, err := agent.ListTokens(ctx) // this also brings the view up to date
	if err != nil {
		return err
	}
	var revoke []string // the new tokens until they are saved, and then the old one
	defer func() {
		for _, id := range revoke {
			_, failed := agent.RevokeToken(ctx, id)
			err = errors.Join(err, failed)
		}
	}()
	create := func(server bool, uses int) (string, error) {
		t, err := agent.CreateToken(ctx, api.TokenOptions{Server: server, Uses: uses, Lifetime: tokenLifetime})
		if err == nil {
			revoke = append(revoke, t.ID)
		}
		return t.Secret, err
	}

	next := old
	next.Addresses, next.Issuer = signers(view()), m.Settings.Cluster.Name
	token, usable := findUsable(tokens, old.Token)
	if !usable || old.Issuer != next.Issuer || time.Until(token.Expires) < tokenLifetime/2 || token.UsesLeft < token.Uses/2 {
		if next.Token, err = create(false, state.MaxTokenUses); err != nil {
			return err
		}
	}
	self, _ := view().Node(meshName(m.Settings.Cluster.Name, m.Node))
	if _, usable := findUsable(tokens, old.ServerToken); !usable && (self.Server || !view().Strict()) {
		next.ServerToken = ""
		if missing := m.Settings.Mesh.Servers - countServers(view()); m.Settings.Mesh.Create && missing > 0 {
			if next.ServerToken, err = create(true, missing); err != nil {
				return err
			}
		}
	}
	if reflect.DeepEqual(next, old) {
		return nil
	}
	next.Write(secret)
	if _, err := secrets.Update(ctx, secret, metav1.UpdateOptions{}); err != nil {
		return err
	}
	if revoke = nil; usable && next.Token != old.Token && old.Issuer == next.Issuer {
		revoke = []string{token.ID}
	}
	return nil
}

func findUsable(tokens []api.Token, secret string) (api.Token, bool) {
	parsed, err := transport.ParseToken(secret)
	for _, t := range tokens {
		if err == nil && t.ID == parsed.ID() {
			return t, t.State == api.TokenUsable
		}
	}
	return api.Token{}, false
}

// signers returns the addresses of the nodes that can admit others.
func signers(v state.View) (addresses []netip.AddrPort) {
	for _, n := range v.Nodes() {
		if n.Enrols {
			addresses = append(addresses, n.Addr)
		}
	}
	return addresses
}

// countServers includes those that are admitted but have not registered yet.
func countServers(v state.View) (count int) {
	for _, n := range v.Nodes() {
		if n.Server {
			count++
		}
	}
	for _, e := range v.Enrolments() {
		if _, registered := v.Node(e.Node); e.Server && !e.Removed && !registered {
			count++
		}
	}
	return count
}

// removeGone removes nodes that are dead, and whose Node is deleted or belongs to a reinstalled host. It returns such nodes, and
// removes only those that the previous pass found too. The mesh refuses to remove a node that has pods.
func (m *Member) removeGone(ctx context.Context, agent Agent, v state.View, before []string) (gone []string, err error) {
	nodes, err := agent.ListNodes(ctx)
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, n := range nodes {
		known, _ := v.Node(n.Name)
		if n.State == api.NodeAlive || n.State == api.NodeSuspect || known.Kubernetes == nil || known.Kubernetes.Cluster != m.Settings.Cluster.Name {
			continue
		}
		node, err := m.Client.CoreV1().Nodes().Get(ctx, known.Kubernetes.Name, metav1.GetOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			return nil, err
		}
		if err == nil && node.Annotations[install.MeshNodeAnnotation] != "" {
			continue
		}
		if gone = append(gone, n.Name); slices.Contains(before, n.Name) {
			m.Log.Info("removing a former node of this cluster from the mesh", "node", n.Name)
			_, err := agent.RemoveNode(ctx, n.Name, api.RemoveNodeOptions{})
			errs = append(errs, err)
		}
	}
	return gone, errors.Join(errs...)
}
