package authz

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
)

// permitLifetime allows for a large image on a slow link, which a node fetches before it proposes anything.
const permitLifetime = 30 * time.Minute

// Permits lets a server allow a plain node what it is about to ask of it. Its methods do nothing for a node that is trusted anyway.
type Permits struct {
	Proposer *cluster.Proposer
}

// A Manifest is a parsed pod manifest.
type Manifest interface {
	json.Marshaler
	Name() string
	Needs() state.Needs
	Failover() state.FailoverPolicy
	Standby() *state.Standby
	IPFamily() state.IPFamily
}

// Create lets a node create the pod of a manifest. version is that of its Pod object, or zero if it was not applied.
func (p Permits) Create(ctx context.Context, node string, m Manifest, version state.ObjectVersion) error {
	manifest, err := m.MarshalJSON()
	if err != nil {
		return fmt.Errorf("encoding the manifest: %w", err)
	}
	digest, err := creationDigest(state.CreatePod{
		Name: m.Name(), Manifest: manifest, Needs: m.Needs(), Failover: m.Failover(), Standby: m.Standby(), Family: m.IPFamily(),
		Node: node, Object: version,
	})
	if err != nil {
		return err
	}
	return p.grant(ctx, state.Permit{Action: state.PermitCreate, Pod: m.Name(), Node: node, Manifest: digest, Object: version})
}

// Move lets a pod's owner move it once to a node or site, or anywhere if to is "".
func (p Permits) Move(ctx context.Context, moved state.Pod, to string) error {
	return p.grant(ctx, state.Permit{Action: state.PermitMove, Pod: moved.Name, Node: moved.Node, UID: moved.UID, Epoch: moved.Epoch, To: to})
}

// Restore lets a node take a stopped pod, and roll it back to a checkpoint.
func (p Permits) Restore(ctx context.Context, node string, restored state.Pod, checkpoint string) error {
	return p.grant(ctx, state.Permit{
		Action: state.PermitRestore, Pod: restored.Name, Node: node, UID: restored.UID, Epoch: restored.Epoch, Checkpoint: checkpoint,
	})
}

func (p Permits) grant(ctx context.Context, permit state.Permit) error {
	if unconfined(p.Proposer.View(), permit.Node) {
		return nil
	}
	now := time.Now()
	permit.Expires = now.Add(permitLifetime)
	what := fmt.Sprintf("allowing %s to %s pod %s", permit.Node, permit.Action, permit.Pod)
	return p.Proposer.Commit(ctx, what, state.GrantPermit{Permit: permit, At: now})
}

// creationDigest covers all of a command but what the node chooses: the UID, the time, and what the images resolve to.
func creationDigest(c state.CreatePod) (state.Digest, error) {
	c.UID, c.Created, c.Containers = "", time.Time{}, nil
	data, err := json.Marshal(c)
	if err != nil {
		return "", fmt.Errorf("encoding pod %.64q: %w", c.Name, err)
	}
	return state.Digest(fmt.Sprintf("sha256:%x", sha256.Sum256(data))), nil
}

// unconfined reports whether the mesh is open or the node is a server. A new server counts before it has registered.
func unconfined(v state.View, node string) bool {
	n, _ := v.Node(node)
	e, _ := v.Enrolment(node)
	return !v.Strict() || n.Server || e.Server && !e.Removed
}
