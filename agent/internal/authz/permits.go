package authz

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// permitLifetime allows for a large image on a slow link, which a node fetches before it proposes anything.
const permitLifetime = 30 * time.Minute

// Permits lets a server allow a plain node what it is about to ask of it. Its methods do nothing for a node that is trusted anyway.
type Permits struct {
	Proposer *cluster.Proposer
}

// Create lets a node create the pod of a manifest. version is that of its Pod object, or zero if it was not applied.
func (p Permits) Create(ctx context.Context, node string, manifest []byte, version state.ObjectVersion) error {
	if unconfined(p.Proposer.State.View(), node) {
		return nil
	}
	m, err := pod.ParseManifest(manifest)
	if err != nil {
		return fmt.Errorf("reading the manifest: %w", err)
	}
	if manifest, err = json.Marshal(m); err != nil { // as the node will propose it
		return fmt.Errorf("encoding the manifest: %w", err)
	}
	return p.grant(ctx, state.Permit{Action: state.PermitCreate, Pod: m.Name(), Node: node, Manifest: manifestDigest(manifest), Object: version})
}

// Move lets a pod's owner begin one move to a node or site, or anywhere if to is "".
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
	if unconfined(p.Proposer.State.View(), permit.Node) {
		return nil
	}
	now := time.Now()
	permit.Expires = now.Add(permitLifetime)
	what := fmt.Sprintf("allowing %s to %s pod %s", permit.Node, permit.Action, permit.Pod)
	return p.Proposer.Commit(ctx, what, state.GrantPermit{Permit: permit, At: now})
}

func manifestDigest(manifest []byte) state.Digest {
	return state.Digest(fmt.Sprintf("sha256:%x", sha256.Sum256(manifest)))
}

// unconfined reports whether the mesh is open or the node is a server. A new server counts before it has registered.
func unconfined(v state.View, node string) bool {
	n, _ := v.Node(node)
	e, _ := v.Enrolment(node)
	return !v.Strict() || n.Server || e.Server && !e.Removed
}
