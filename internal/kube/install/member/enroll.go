package member

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/kube/install"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const (
	// attemptTimeout limits a request to the API server, and an attempt to join through one address.
	attemptTimeout = 15 * time.Second
	// refusedDelay is the pause after a refusal, which usually needs a person.
	refusedDelay = 5 * time.Second
)

// refusal means that the mesh won't admit the node with a token.
type refusal struct {
	token  string // its ID
	reason string
}

func (r refusal) Error() string { return r.reason }

func withFix(reason, fix string) string {
	if fix == "" {
		return reason
	}
	return reason + "; " + fix
}

// enroll creates or joins the mesh, however long that takes.
func (m *Member) enroll(ctx context.Context) (record, error) {
	if err := durable.MkdirAll(m.Dir, 0o700); err != nil {
		return record{}, err
	}
	for {
		r, err := m.tryEnroll(ctx)
		if err == nil {
			return r, nil
		}
		delay := retryDelay
		refused, ok := errors.AsType[refusal](err)
		if ok {
			delay = refusedDelay
		}
		m.Reporter.NotJoined(err.Error(), refused.token)
		if !task.Sleep(ctx, delay) {
			return record{}, ctx.Err()
		}
	}
}

func (m *Member) tryEnroll(ctx context.Context) (record, error) {
	asking, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	secret, err := m.Client.CoreV1().Secrets(m.Namespace).Get(asking, install.JoinSecret, metav1.GetOptions{})
	if err != nil {
		return record{}, fmt.Errorf("reading the join token: %w", err)
	}
	invitation := install.ReadInvitation(secret)
	switch {
	case invitation.Leaving:
		return record{}, errors.New("drover is being uninstalled")
	case invitation.Token == "" && !m.Settings.Mesh.Create:
		return record{}, errors.New("the cluster is in no mesh; run kubectl drover join, or set mesh.create=true in the first cluster")
	case invitation.Token == "" && invitation.Founder != "" && invitation.Founder != m.Node:
		return record{}, fmt.Errorf("waiting for node %s to create the mesh", invitation.Founder)
	}
	r := record{Name: meshName(m.Settings.Cluster.Name, m.Node)}
	if r.description, err = m.describe(asking); err != nil {
		return r, err
	}
	founder, mesh := r, m.Settings.Mesh
	founder.Founder, founder.GossipPort = true, mesh.NewPorts.Gossip
	founder.Mesh = transport.Settings{PodCIDR: mesh.PodCIDR, Backend: mesh.Overlay, OverlayPort: mesh.NewPorts.Overlay}
	if mesh.Overlay == state.WireGuard && mesh.NewPorts.Overlay != 0 { // Calico drops 4789 even inside a tunnel
		founder.Mesh.InnerPort = mesh.NewPorts.Overlay + 2
	}
	if _, _, err := m.config(founder); err != nil { // any node checks the settings this way before it uses a token
		return r, err
	}
	if invitation.Token == "" {
		return founder, m.found(asking, founder, secret)
	}
	// If this host was reinstalled, the mesh still has its name. Without the annotation, the other agents remove that record.
	if err := patchNode(asking, m.Client, m.Node, nil, map[string]*string{install.MeshNodeAnnotation: nil}); err != nil {
		return r, err
	}
	return m.join(ctx, r, invitation)
}

// found creates the mesh. Of the nodes that try, only one can update the Secret.
func (m *Member) found(ctx context.Context, r record, secret *corev1.Secret) error {
	empty := state.New()
	empty.Apply(state.SetMesh{PodCIDR: r.Mesh.PodCIDR})
	if result := empty.View().AdmitsCluster(r.Name, r.Kubernetes); !result.OK {
		return errors.New(withFix(result.Reason, "check cluster.podCIDRs and mesh.podCIDR"))
	}
	nodes, err := m.Client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, n := range nodes.Items { // someone may have emptied the Secret
		if n.Annotations[install.MeshNodeAnnotation] != "" {
			return fmt.Errorf("node %s is in a mesh already; waiting for its agent to provide a token", n.Name)
		}
	}
	install.Invitation{Founder: m.Node}.Write(secret)
	if _, err := m.Client.CoreV1().Secrets(m.Namespace).Update(ctx, secret, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("claiming the right to create the mesh: %w", err)
	}
	if err := m.save(r); err != nil {
		return err
	}
	m.Log.Info("creating the mesh", "mesh", m.Settings.Mesh.Name, "node", r.Name)
	return transport.Found(m.identity(), m.Settings.Mesh.Name, r.Name)
}

// join tries the tokens in turn. The mesh may have used a token although its response was lost. Only the same token and key
// resume that attempt, so both are saved first, and the saved token is tried before those of the invitation.
func (m *Member) join(ctx context.Context, r record, invitation install.Invitation) (record, error) {
	keyFile, tokenFile := filepath.Join(m.Dir, "joining.key"), filepath.Join(m.Dir, "joining.token")
	key, err := loadKey(keyFile)
	if err != nil {
		return r, err
	}
	pending, _ := os.ReadFile(tokenFile) // usually there is none
	var last error
	for _, text := range slices.Compact([]string{string(pending), invitation.ServerToken, invitation.Token}) {
		if text == "" {
			continue
		}
		token, err := transport.ParseToken(text)
		if err != nil {
			last = fmt.Errorf("the token in the Secret %s is invalid: %w", install.JoinSecret, err)
			continue
		}
		if err := durable.WriteFile(tokenFile, []byte(text), 0o600); err != nil {
			return r, err
		}
		addr := netip.AddrPortFrom(r.Addr, m.Settings.Mesh.Port)
		admission, err := ask(ctx, transport.JoinConfig{Token: token, Node: r.Name, Key: key, Address: addr, Kubernetes: &r.Kubernetes}, invitation)
		if _, refused := errors.AsType[refusal](err); refused {
			last = errors.Join(err, os.Remove(tokenFile))
			continue
		}
		if err != nil {
			return r, err
		}
		// The mesh records only its overlay's port. That tells whether a chart with these values has created it.
		if r.Mesh = admission.Settings; r.Mesh.OverlayPort == m.Settings.Mesh.NewPorts.Overlay {
			r.GossipPort = m.Settings.Mesh.NewPorts.Gossip
		}
		if err := m.save(r); err != nil {
			return r, err
		}
		if err := admission.Write(m.identity()); err != nil {
			return r, err
		}
		_, _ = os.Remove(keyFile), os.Remove(tokenFile) // they are never read again
		m.Log.Info("joined the mesh", "node", r.Name, "server", r.Mesh.Server, "admittedBy", admission.By)
		return r, nil
	}
	return r, last
}

// ask asks the invitation's nodes in turn, until one admits or refuses this node.
func ask(ctx context.Context, c transport.JoinConfig, invitation install.Invitation) (*transport.Admission, error) {
	last := fmt.Errorf("the Secret %s has no address of the mesh; run kubectl drover join", install.JoinSecret)
	for _, c.Addr = range invitation.Addresses {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		admission, err := transport.Join(attempt, c)
		cancel()
		if err == nil {
			return admission, nil
		}
		if failed, ok := errors.AsType[*transport.JoinError](err); ok && api.Code(failed.Code) != api.Unavailable {
			return nil, refusal{token: c.Token.ID(), reason: withFix(failed.Why, failed.Cure)}
		}
		last = fmt.Errorf("the mesh can't be reached: %w", err)
	}
	return nil, last
}

// loadKey returns the key of an earlier attempt, or else a new one.
func loadKey(path string) (crypto.Signer, error) {
	if key, err := transport.ReadKey(path); err == nil {
		return key, nil
	}
	_ = os.Remove(path) // it may be partly written
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	return key, transport.WriteKey(path, key)
}
